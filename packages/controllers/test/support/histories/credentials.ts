/** The invariants of tokens and certificates. */
import { generateKeyPairSync } from 'node:crypto';
import {
  certificateSigningRequests,
  configMaps,
  legacyTokenLabels,
  legacyTokenTracking,
  secrets,
  serviceAccounts,
  timestamp,
} from '@flotilla/api';
import { makeCertificate } from '@flotilla/base/certificate';
import { requests } from '../certificate-requests.ts';
import { all, at, create, deleteOne, differences, merge, namesOf, pick } from './edits.ts';
import type { Subject } from './history.ts';
import type { World } from './environment.ts';

const hourMs = 3_600_000;
const base64 = (text: string): string => Buffer.from(text).toString('base64');

const serviceAccountKey = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  .privateKey.export({ type: 'pkcs8', format: 'pem' })
  .toString();

function createToken(
  world: World,
  name: string,
  { account, labels = {} }: { account: string; labels?: Record<string, string> },
): Promise<void> {
  const annotations = { 'kubernetes.io/service-account.name': account };
  const metadata = { ...at, name, annotations, labels };
  return create(world, secrets, { metadata, type: 'kubernetes.io/service-account-token' });
}

const accountTokens: Subject = {
  name: 'a Secret has a token of its account, or goes',
  controllers: ['serviceaccount-token-controller'],
  nodes: 0,
  worksOutside: true,
  settings: () => ({ serviceAccountKey }),
  arrange: (world) => create(world, serviceAccounts, { metadata: { ...at, name: 'robot-0' } }),
  edits: {
    'create an account': (world, dice) =>
      create(world, serviceAccounts, { metadata: { ...at, name: `robot-${dice % 2}` } }),
    'delete an account': (world, dice) => deleteOne(world, serviceAccounts, dice),
    'ask for a token': (world, dice) => createToken(world, `token-${dice % 3}`, { account: `robot-${dice % 2}` }),
  },
  async problems(world) {
    const uids = (await all(world, serviceAccounts)).map(({ metadata }) => metadata.uid);
    const wrong = (await all(world, secrets)).filter(
      ({ metadata, data }) =>
        !data?.['token'] || !uids.includes(metadata.annotations?.['kubernetes.io/service-account.uid']),
    );
    return differences({ wrong: namesOf(wrong) }, { wrong: [] });
  },
};

const longAgo = '2020-01-01';
const { lastUsed, invalidSince } = legacyTokenLabels;
/** The labels of tokens of which each is named after its fate. */
const legacyTokens: Readonly<Record<string, Record<string, string>>> = {
  stays: { [lastUsed]: '2025-12-01' },
  'is-marked': { [lastUsed]: longAgo },
  goes: { [lastUsed]: longAgo, [invalidSince]: longAgo },
};

const legacyCleaning: Subject = {
  name: 'a generated token that nobody uses is marked first, and goes a year later',
  controllers: ['legacy-serviceaccount-token-cleaner-controller'],
  nodes: 0,
  // The cleaner looks at each token once a day.
  restMs: 25 * hourMs,
  async arrange(world) {
    await create(world, configMaps, { metadata: legacyTokenTracking, data: { since: longAgo } });
    await create(world, serviceAccounts, {
      metadata: at,
      secrets: Object.keys(legacyTokens).map((name) => ({ name })),
    });
    await createToken(world, 'by-hand', { account: at.name, labels: { ...legacyTokens['goes'] } });
    for (const [name, labels] of Object.entries(legacyTokens))
      await createToken(world, name, { account: at.name, labels });
  },
  edits: {
    'create a token'(world, dice) {
      const [name, labels] = pick(Object.entries(legacyTokens), dice) ?? ['', {}];
      return createToken(world, name, { account: at.name, labels });
    },
    'take the mark off': (world) =>
      merge(world, secrets, { metadata: { labels: { [invalidSince]: null } } }, { ...at, name: 'is-marked' }),
  },
  async problems(world) {
    const present = await all(world, secrets);
    const marked = present.filter(({ metadata }) => metadata.labels?.[invalidSince] !== undefined);
    return differences(
      { present: namesOf(present), marked: namesOf(marked) },
      { present: ['by-hand', 'is-marked', 'stays'], marked: ['by-hand', 'is-marked'] },
    );
  },
};

const clusterInfo = { namespace: 'kube-public', name: 'cluster-info' };
const tokenAt = (id: string) => ({ namespace: 'kube-system', name: `bootstrap-token-${id}` });
const expiring = ({ clock }: World, inMs: number) => ({ expiration: base64(timestamp(clock.wallMs() + inMs)) });
/** The tokens that were given a long life in the history that runs. */
const prolonged = new Set<string>();

function createBootstrapToken(world: World, dice: number): Promise<void> {
  const id = `token${dice % 3}`;
  const words = { 'token-id': base64(id), 'token-secret': base64('secret'), 'usage-bootstrap-signing': base64('true') };
  const data = { ...words, ...expiring(world, 3000) };
  return create(world, secrets, { metadata: tokenAt(id), type: 'bootstrap.kubernetes.io/token', data });
}

const bootstrapTokens: Subject = {
  name: 'a bootstrap token signs for the cluster until it is over, and then goes',
  controllers: ['token-cleaner-controller', 'bootstrap-signer-controller'],
  nodes: 0,
  async arrange(world) {
    prolonged.clear();
    await create(world, configMaps, { metadata: clusterInfo, data: { kubeconfig: 'text' } });
  },
  edits: {
    'create a token': createBootstrapToken,
    async 'prolong a token'(world, dice) {
      const secret = pick(await all(world, secrets), dice);
      if (!secret) return;
      await world.client
        .resource(secrets)
        .update({ ...secret, data: { ...secret.data, ...expiring(world, hourMs) } })
        .then(
          () => prolonged.add(secret.metadata.name.slice(-6)),
          // The cleaner was faster.
          () => undefined,
        );
    },
    'forge a signature': (world) => merge(world, configMaps, { data: { 'jws-kubeconfig-forged': 'x' } }, clusterInfo),
  },
  async problems(world) {
    const ids = [...prolonged].sort();
    const { data = {} } = await world.client.resource(configMaps).get(clusterInfo);
    return differences(
      { tokens: namesOf(await all(world, secrets)), keys: Object.keys(data).sort() },
      { tokens: ids.map((id) => tokenAt(id).name), keys: [...ids.map((id) => `jws-kubeconfig-${id}`), 'kubeconfig'] },
    );
  },
  known: [
    // The cache still shows the short life when that is over.
    [
      { act: 'create a token', dice: 0, thenMs: 10 },
      { act: 'delay a watch', dice: 1, thenMs: 0 },
      { act: 'prolong a token', dice: 0, thenMs: 4000 },
    ],
  ],
};

let authority: ReturnType<typeof makeCertificate> | undefined;

function askForCertificate(world: World, name: string, request: string): Promise<void> {
  const signerName = 'kubernetes.io/kube-apiserver-client-kubelet';
  const spec = { request, signerName, usages: ['digital signature', 'client auth'] };
  return create(world, certificateSigningRequests, { metadata: { name }, spec });
}

const certificates: Subject = {
  name: 'the request of a kubelet is approved and signed, no other is, and all go in time',
  controllers: ['approving', 'signing', 'cleaner'].map((part) => `certificatesigningrequest-${part}-controller`),
  nodes: 0,
  worksOutside: true,
  async settings() {
    const validity = { notBefore: new Date('2025-01-01'), notAfter: new Date('2030-01-01') };
    authority ??= makeCertificate({
      subject: { commonName: 'authority' },
      purpose: { type: 'authority' },
      ...validity,
    });
    return { certificateAuthority: await authority };
  },
  arrange: () => Promise.resolve(),
  edits: {
    'a kubelet asks': (world) => askForCertificate(world, 'kubelet', requests.node),
    'a user asks': (world) => askForCertificate(world, 'user', requests.user),
    'delete a request': (world, dice) => deleteOne(world, certificateSigningRequests, dice),
  },
  async problems(world) {
    const present = await all(world, certificateSigningRequests);
    const signed = namesOf(present.filter(({ status }) => status?.certificate !== undefined));
    const names = namesOf(present);
    await world.clock.advance(2 * hourMs);
    const afterHours = namesOf(await all(world, certificateSigningRequests));
    await world.clock.advance(23 * hourMs);
    const afterDay = namesOf(await all(world, certificateSigningRequests));
    const only = (wanted: string): readonly string[] => names.filter((name) => name === wanted);
    return differences(
      { signed, afterHours, afterDay },
      { signed: only('kubelet'), afterHours: only('user'), afterDay: [] },
    );
  },
};

export const credentialSubjects: readonly Subject[] = [accountTokens, legacyCleaning, bootstrapTokens, certificates];
