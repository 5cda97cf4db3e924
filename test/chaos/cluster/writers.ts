/**
 * Runs one ConfigMap writer and one leader election candidate against each API server. The test process can reach the
 * servers on both sides of a partition.
 */
import { setMaxListeners } from 'node:events';
import { readFileSync } from 'node:fs';
import { configMaps } from '@flotilla/api';
import {
  type ApiClient,
  type LeaderTerm,
  createApiClient,
  createLeaderElector,
  isLeaderFenced,
  parseResourceVersion,
} from '@flotilla/api-client';
import { systemClock, timeoutSignal } from '@flotilla/base';
import { Probe } from '../../../packages/cli/dist/chaos/probe.js';
import { type Write, findLostWrites } from '../../../packages/cli/dist/chaos/verify.js';
import { stateDirectory } from '../../e2e/machines/machines.ts';
import { kubectlOn, namespace } from '../../e2e/machines/web-workload.ts';
import type { Teardown } from '../../support/cluster.ts';
import type { ChaosMachine, Fleet } from './fleet.ts';

/**
 * One leader's term in the election that the test runs. `fence` is the term's fencing token: the create revision of the
 * leader's election key.
 */
export interface Term {
  readonly fence: number;
  readonly electedRevision: number;
  readonly atMs: number;
  /** The revision of the leader's last acknowledged write. */
  lastWrite: number;
}

export interface Writers {
  /** Creates new ConfigMaps for a round and switches the writers to them, so that no ConfigMap grows large. */
  beginRound(seed: number): Promise<void>;
  /** Forgets the writes that were acknowledged after `atMs`, because a restore discards them. */
  rollBackTo(atMs: number): void;
  /** Returns the names of the writers that have had no write acknowledged since `atMs`. */
  stalledSince(atMs: number): readonly string[];
  /** Checks all acknowledged writes against each API server, and returns one line for each lost write. */
  lost(): Promise<readonly string[]>;
  deposed(): readonly string[];
  counts(): { readonly writes: number; readonly terms: number };
}

const timeoutMs = 5_000;

export async function startWriters(t: Teardown, fleet: Fleet): Promise<Writers> {
  /** Each write adds a key to a ConfigMap, and is named after both. */
  const writes: (Write & { readonly atMs: number })[] = [];
  const terms: Term[] = [];
  const leader = new Probe();
  const probes = new Map([['the leader', leader]]);
  const stopping = new AbortController();
  const { signal } = stopping;
  t.teardown(() => stopping.abort());
  setMaxListeners(0, signal);
  const pace = { clock: systemClock, signal, periodMs: 200 };
  let round: number | undefined;
  let count = 0;

  // A failed write is not recorded, because it may or may not have been applied. A writer that keeps failing is reported
  // as stalled.
  const write = async (api: ApiClient, writer: string): Promise<void> => {
    if (round === undefined) throw new Error('no round has begun');
    const [configMap, key] = [`round-${round}-${writer}`, `k${count++}`];
    const revision = await patchData(api, configMap, { [key]: '' });
    writes.push({ name: `${configMap}/${key}`, revision, atMs: performance.now() });
  };

  /**
   * Keeps writing as the leader even after the term has ended, like a leader that has not noticed that it was deposed.
   * It gives up only when the API server rejects a write as coming from a deposed leader (fencing).
   */
  const writeAsLeader = async ({ client, fence, electedRevision }: LeaderTerm): Promise<void> => {
    const term = { fence: fence?.createRevision ?? 0, electedRevision, atMs: performance.now(), lastWrite: 0 };
    terms.push(term);
    await leader.run(async () => {
      try {
        term.lastWrite = await patchData(client, 'leader', { count: `${count++}` });
        return undefined;
      } catch (error) {
        if (isLeaderFenced(error)) return 'stop';
        throw error;
      }
    }, pace);
  };

  const kubectl = kubectlOn(fleet.machine('a').host);
  await kubectl.apply(emptyConfigMap('leader'), {
    apiVersion: 'v1',
    kind: 'ServiceAccount',
    metadata: { name: 'candidate' },
  });
  await kubectl(
    'create',
    'clusterrolebinding',
    'candidate',
    '--clusterrole=cluster-admin',
    `--serviceaccount=${namespace}:candidate`,
  );
  const token = await kubectl('create', 'token', 'candidate', '--duration=720h');
  for (const server of fleet.servers) {
    const [probe, api] = [new Probe(), fleet.apiOf(server)];
    probes.set(server.name, probe);
    void probe.run(() => write(api, server.name), pace);
    const client = await candidateClient(fleet, server, token);
    t.teardown(() => client.close());
    const onStartedLeading = (term: LeaderTerm): Promise<void> =>
      Promise.race([
        writeAsLeader(term),
        new Promise<void>((resolve) => term.signal.addEventListener('abort', () => resolve())),
      ]);
    void createLeaderElector({ client, name: 'chaos', identity: server.name, ttlSeconds: 4, onStartedLeading }).run(
      signal,
    );
  }

  return {
    async beginRound(seed) {
      await kubectl.apply(...fleet.servers.map(({ name }) => emptyConfigMap(`round-${seed}-${name}`)));
      round = seed;
    },
    rollBackTo(atMs) {
      for (const list of [writes, terms]) list.length = list.findLastIndex((one) => one.atMs <= atMs) + 1;
    },
    stalledSince: (atMs) => [...probes].filter(([, probe]) => probe.lastSuccess.endedMs < atMs).map(([name]) => name),
    async lost() {
      const acknowledged = [...writes];
      const lostAt = async (server: ChaosMachine): Promise<readonly string[]> => {
        const { items } = await fleet.apiOf(server).resource(configMaps).list({ namespace });
        const stored = items.flatMap(({ metadata, data = {} }) =>
          Object.keys(data).map((key) => `${metadata.name}/${key}`),
        );
        return findLostWrites(acknowledged, stored).map(
          ({ name, revision }) => `at ${server.name}: ${name} is missing, or shares its revision ${revision}`,
        );
      };
      return (await Promise.all(fleet.servers.map(lostAt))).flat();
    },
    deposed: () => deposedWrites(terms),
    counts: () => ({ writes: writes.length, terms: terms.length }),
  };
}

export function deposedWrites(terms: readonly Term[]): readonly string[] {
  return terms.flatMap(({ fence, lastWrite }) => {
    const successor = terms.find((other) => other.fence > fence && other.electedRevision < lastWrite);
    return successor
      ? [`leader ${fence} wrote at ${lastWrite}, after ${successor.fence} was elected at ${successor.electedRevision}`]
      : [];
  });
}

function emptyConfigMap(name: string): object {
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } };
}

/** Merges `data` into a ConfigMap, and returns the revision of the write. */
async function patchData(api: ApiClient, name: string, data: Record<string, string>): Promise<number> {
  const patch = { type: 'application/merge-patch+json', body: { data } } as const;
  const { metadata } = await api
    .resource(configMaps)
    .patch({ namespace, name }, patch, { signal: timeoutSignal(timeoutMs) });
  return parseResourceVersion(metadata.resourceVersion);
}

/** Creates the API client of an election candidate. It uses the gRPC transport, which fenced elections require. */
async function candidateClient({ hosts }: Fleet, { host }: ChaosMachine, token: string): Promise<ApiClient> {
  const server = `https://127.0.0.1:${await hosts.forward({ host: host.address, port: 6443 })}`;
  const ca = readFileSync(host.path(`${stateDirectory}/pki/ca.crt`));
  return createApiClient({ transport: 'grpc', server, token, tls: { ca, serverName: 'kubernetes' }, timeoutMs });
}
