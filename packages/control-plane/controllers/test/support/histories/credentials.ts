/** Invariants of the controllers for tokens and certificates, for the randomized history tests. */
import { generateKeyPairSync } from 'node:crypto';
import {
  certificateSigningRequests,
  clusterTrustBundles,
  configMaps,
  legacyTokenLabels,
  legacyTokenTracking,
  podCertificateRequests,
  secrets,
  serviceAccounts,
  timestamp,
} from '@flotilla/api';
import { makeCertificate } from '@flotilla/base/certificate';
import { type SigningRequest, makeSigningRequest } from '@flotilla/base/certificate-signing-request';
import { requests } from '../certificate-requests.ts';
import { all, at, create, deleteOne, differences, ignoringGone, merge, namesOf, pick } from './edits.ts';
import type { Subject } from './history.ts';
import type { Environment } from './environment.ts';

const hourMs = 3_600_000;
const base64 = (text: string): string => Buffer.from(text).toString('base64');

const serviceAccountKey = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  .privateKey.export({ type: 'pkcs8', format: 'pem' })
  .toString();

function createToken(
  environment: Environment,
  name: string,
  { account, labels = {} }: { account: string; labels?: Record<string, string> },
): Promise<void> {
  const annotations = { 'kubernetes.io/service-account.name': account };
  const metadata = { ...at, name, annotations, labels };
  return create(environment, secrets, { metadata, type: 'kubernetes.io/service-account-token' });
}

const accountTokens: Subject = {
  name: 'a token Secret either has a token for its ServiceAccount or is deleted',
  controllers: ['serviceaccount-token-controller'],
  nodes: 0,
  worksOutside: true,
  settings: () => ({ serviceAccountKey }),
  arrange: (environment) => create(environment, serviceAccounts, { metadata: { ...at, name: 'robot-0' } }),
  edits: {
    'create an account': (environment, dice) =>
      create(environment, serviceAccounts, { metadata: { ...at, name: `robot-${dice % 2}` } }),
    'delete an account': (environment, dice) => deleteOne(environment, serviceAccounts, dice),
    'ask for a token': (environment, dice) =>
      createToken(environment, `token-${dice % 3}`, { account: `robot-${dice % 2}` }),
  },
  async problems(environment) {
    const uids = (await all(environment, serviceAccounts)).map(({ metadata }) => metadata.uid);
    const wrong = (await all(environment, secrets)).filter(
      ({ metadata, data }) =>
        !data?.['token'] || !uids.includes(metadata.annotations?.['kubernetes.io/service-account.uid']),
    );
    return differences({ wrong: namesOf(wrong) }, { wrong: [] });
  },
};

const longAgo = '2020-01-01';
const { lastUsed, invalidSince } = legacyTokenLabels;
/**
 * The labels of the legacy token Secrets, by Secret name. Each name describes what the cleaner should do with that
 * Secret.
 */
const legacyTokens: Readonly<Record<string, Record<string, string>>> = {
  stays: { [lastUsed]: '2025-12-01' },
  'is-marked': { [lastUsed]: longAgo },
  goes: { [lastUsed]: longAgo, [invalidSince]: longAgo },
};

const legacyCleaning: Subject = {
  name: 'an unused legacy token is first marked invalid, and is deleted a year later',
  controllers: ['legacy-serviceaccount-token-cleaner-controller'],
  nodes: 0,
  // The cluster needs more than a day to settle, because the cleaner checks each token once a day.
  restMs: 25 * hourMs,
  async arrange(environment) {
    await create(environment, configMaps, { metadata: legacyTokenTracking, data: { since: longAgo } });
    await create(environment, serviceAccounts, {
      metadata: at,
      secrets: Object.keys(legacyTokens).map((name) => ({ name })),
    });
    await createToken(environment, 'by-hand', { account: at.name, labels: { ...legacyTokens['goes'] } });
    for (const [name, labels] of Object.entries(legacyTokens))
      await createToken(environment, name, { account: at.name, labels });
  },
  edits: {
    'create a token'(environment, dice) {
      const [name, labels] = pick(Object.entries(legacyTokens), dice) ?? ['', {}];
      return createToken(environment, name, { account: at.name, labels });
    },
    'take the mark off': (environment) =>
      merge(environment, secrets, { metadata: { labels: { [invalidSince]: null } } }, { ...at, name: 'is-marked' }),
  },
  async problems(environment) {
    const present = await all(environment, secrets);
    const marked = present.filter(({ metadata }) => metadata.labels?.[invalidSince] !== undefined);
    return differences(
      { present: namesOf(present), marked: namesOf(marked) },
      { present: ['by-hand', 'is-marked', 'stays'], marked: ['by-hand', 'is-marked'] },
    );
  },
};

const clusterInfo = { namespace: 'kube-public', name: 'cluster-info' };
const tokenAt = (id: string) => ({ namespace: 'kube-system', name: `bootstrap-token-${id}` });
const expiring = ({ clock }: Environment, inMs: number) => ({ expiration: base64(timestamp(clock.wallMs() + inMs)) });
/** The IDs of the bootstrap tokens whose expiration was extended in the current history (one randomized test run). */
const prolonged = new Set<string>();

function createBootstrapToken(environment: Environment, dice: number): Promise<void> {
  const id = `token${dice % 3}`;
  const words = { 'token-id': base64(id), 'token-secret': base64('secret'), 'usage-bootstrap-signing': base64('true') };
  const data = { ...words, ...expiring(environment, 3000) };
  return create(environment, secrets, { metadata: tokenAt(id), type: 'bootstrap.kubernetes.io/token', data });
}

const bootstrapTokens: Subject = {
  name: 'a bootstrap token signs cluster-info until it expires, and is then deleted',
  controllers: ['token-cleaner-controller', 'bootstrap-signer-controller'],
  nodes: 0,
  async arrange(environment) {
    prolonged.clear();
    await create(environment, configMaps, { metadata: clusterInfo, data: { kubeconfig: 'text' } });
  },
  edits: {
    'create a token': createBootstrapToken,
    async 'prolong a token'(environment, dice) {
      const secret = pick(await all(environment, secrets), dice);
      if (!secret) return;
      await environment.client
        .resource(secrets)
        .update({ ...secret, data: { ...secret.data, ...expiring(environment, hourMs) } })
        .then(
          () => prolonged.add(secret.metadata.name.slice(-6)),
          // The update fails if the token cleaner has already deleted the Secret.
          () => undefined,
        );
    },
    'forge a signature': (environment) =>
      merge(environment, configMaps, { data: { 'jws-kubeconfig-forged': 'x' } }, clusterInfo),
  },
  async problems(environment) {
    const ids = [...prolonged].sort();
    const { data = {} } = await environment.client.resource(configMaps).get(clusterInfo);
    return differences(
      { tokens: namesOf(await all(environment, secrets)), keys: Object.keys(data).sort() },
      { tokens: ids.map((id) => tokenAt(id).name), keys: [...ids.map((id) => `jws-kubeconfig-${id}`), 'kubeconfig'] },
    );
  },
  known: [
    // Regression case: a token's expiration is extended, but the cache still shows the old expiration when that time
    // passes.
    [
      { act: 'create a token', dice: 0, thenMs: 10 },
      { act: 'delay a watch', dice: 1, thenMs: 0 },
      { act: 'prolong a token', dice: 0, thenMs: 4000 },
    ],
  ],
};

let authority: ReturnType<typeof makeCertificate> | undefined;

function askForCertificate(environment: Environment, name: string, request: string): Promise<void> {
  const signerName = 'kubernetes.io/kube-apiserver-client-kubelet';
  const spec = { request, signerName, usages: ['digital signature', 'client auth'] };
  return create(environment, certificateSigningRequests, { metadata: { name }, spec });
}

function makeAuthority(): NonNullable<typeof authority> {
  const validity = { notBefore: new Date('2025-01-01'), notAfter: new Date('2030-01-01') };
  authority ??= makeCertificate({ subject: { commonName: 'authority' }, purpose: { type: 'authority' }, ...validity });
  return authority;
}

const servingSigner = 'kubernetes.io/kube-apiserver-serving';

const trustBundles: Subject = {
  name: "the API server's signer has exactly one ClusterTrustBundle, and the bundles of other signers stay",
  controllers: ['kube-apiserver-serving-clustertrustbundle-publisher-controller'],
  nodes: 0,
  settings: async () => ({ rootCa: (await makeAuthority()).certificate }),
  async arrange(environment) {
    const { certificate: trustBundle } = await makeAuthority();
    await create(environment, clusterTrustBundles, { metadata: { name: 'other' }, spec: { trustBundle } });
  },
  edits: {
    async 'leave an earlier bundle'(environment, dice) {
      const metadata = { name: `kubernetes.io:kube-apiserver-serving:earlier-${dice % 2}` };
      const spec = { signerName: servingSigner, trustBundle: (await makeAuthority()).certificate };
      await create(environment, clusterTrustBundles, { metadata, spec });
    },
    async 'delete a bundle of the signer'(environment, dice) {
      const bundle = pick(
        (await all(environment, clusterTrustBundles)).filter(({ spec }) => spec.signerName),
        dice,
      );
      if (bundle) await ignoringGone(environment.client.resource(clusterTrustBundles).delete(bundle.metadata));
    },
  },
  async problems(environment) {
    const names = namesOf(await all(environment, clusterTrustBundles)).map((name) =>
      name.replace(/[\da-f]{24}$/u, 'HASH'),
    );
    return differences({ names: names.toSorted() }, { names: ['kubernetes.io:kube-apiserver-serving:HASH', 'other'] });
  },
};

const podCertificates: Subject = {
  name: 'a PodCertificateRequest is deleted after 15 minutes',
  controllers: ['podcertificaterequest-cleaner-controller'],
  nodes: 0,
  restMs: hourMs / 3,
  arrange: () => Promise.resolve(),
  edits: {
    'ask for a certificate'(environment, dice) {
      const stubPKCS10Request = atob(requests.node).replaceAll(/-----.*-----|\n/gu, '');
      const owners = {
        podName: 'a',
        podUID: '1',
        serviceAccountName: 'a',
        serviceAccountUID: '2',
        nodeName: 'a',
        nodeUID: '3',
      };
      const spec = { signerName: 'example.com/a', stubPKCS10Request, ...owners };
      return create(environment, podCertificateRequests, { metadata: { ...at, name: `web-${dice % 3}` }, spec });
    },
  },
  problems: async (environment) =>
    differences({ left: namesOf(await all(environment, podCertificateRequests)) }, { left: [] }),
};

const certificates: Subject = {
  name: "only a kubelet's CertificateSigningRequest is approved and signed, and all requests are cleaned up on time",
  controllers: ['approving', 'signing', 'cleaner'].map((part) => `certificatesigningrequest-${part}-controller`),
  nodes: 0,
  worksOutside: true,
  settings: async () => ({ certificateAuthority: await makeAuthority() }),
  arrange: () => Promise.resolve(),
  edits: {
    'a kubelet asks': (environment) => askForCertificate(environment, 'kubelet', requests.node),
    'a user asks': (environment) => askForCertificate(environment, 'user', requests.user),
    'delete a request': (environment, dice) => deleteOne(environment, certificateSigningRequests, dice),
  },
  async problems(environment) {
    const present = await all(environment, certificateSigningRequests);
    const signed = namesOf(present.filter(({ status }) => status?.certificate !== undefined));
    const names = namesOf(present);
    await environment.clock.advance(2 * hourMs);
    const afterHours = namesOf(await all(environment, certificateSigningRequests));
    await environment.clock.advance(23 * hourMs);
    const afterDay = namesOf(await all(environment, certificateSigningRequests));
    const only = (wanted: string): readonly string[] => names.filter((name) => name === wanted);
    return differences(
      { signed, afterHours, afterDay },
      { signed: only('kubelet'), afterHours: only('user'), afterDay: [] },
    );
  },
};

/**
 * Each machine's certificate request, in a scenario where two machines with different keys both claim the node name
 * `n1`.
 */
const rivals = new Map<string, Promise<SigningRequest>>();

async function askForName(environment: Environment, machine: string): Promise<void> {
  const made =
    rivals.get(machine) ?? makeSigningRequest({ commonName: 'system:node:n1', organization: 'system:nodes' }, []);
  rivals.set(machine, made);
  await askForCertificate(environment, machine, base64((await made).request));
}

const nodeIdentities: Subject = {
  name: 'when several machines request the same node name, exactly one request is approved',
  controllers: ['node-identity-controller'],
  nodes: 0,
  worksOutside: true,
  restMs: 60_000,
  arrange: () => Promise.resolve(),
  edits: {
    'a machine asks': (environment) => askForName(environment, 'first'),
    'another machine asks': (environment) => askForName(environment, 'second'),
  },
  async problems(environment) {
    const present = await all(environment, certificateSigningRequests);
    const verdicts = present.map(({ status }) => status?.conditions?.[0]?.type ?? 'Pending').sort();
    return differences({ verdicts }, { verdicts: ['Approved', 'Denied'].slice(0, present.length) });
  },
};

export const credentialSubjects: readonly Subject[] = [
  accountTokens,
  legacyCleaning,
  bootstrapTokens,
  certificates,
  trustBundles,
  podCertificates,
  nodeIdentities,
];
