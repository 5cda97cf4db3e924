/**
 * A plain loop of bindings shows what the API server and the store allow. It writes the same bindings as the scheduler: in the same
 * batches, with the scheduler's credential, with each pod's uid, and behind the fence of the scheduler's election.
 */
import { type Pod, pods } from '@flotilla/api';
import { type ApiClient, bindPod, createLeaderElector } from '@flotilla/api-client';
import { timeoutSignal } from '@flotilla/base';
import { bindingsOf, versionNow } from './bindings.ts';
import { type Clients, numbered, removeCopies, storeCopies } from './copies.ts';
import { measuredNamespace, podOf } from './templates.ts';
import type { Workload } from './workloads.ts';

export interface PlainLoop extends Clients {
  /** A client with the scheduler's credential. */
  readonly asScheduler: ApiClient;
  readonly nodes: readonly string[];
}

const prefix = 'plain';

/** Binds pods like the measured ones, and removes them again. No scheduler may lead. @returns bindings a second */
export async function plainRate(loop: PlainLoop, { count, template }: Workload['measured']): Promise<number> {
  const { client, asScheduler, nodes } = loop;
  const waiting: Pick<Pod, 'metadata'>[] = [];
  await storeCopies(loop, pods, {
    names: numbered(prefix, count),
    model: (name) => podOf(name, measuredNamespace, template),
    adjust(copy) {
      const { name, uid } = copy.metadata;
      waiting.push({ metadata: { namespace: measuredNamespace, name, uid } });
      return copy;
    },
  });
  const awaited = { prefix: `${prefix}-`, count, resourceVersion: await versionNow(client) };
  const tookMs = await asLeader(asScheduler, async (fenced) => {
    const gathering = fenced.withBatchedCreates();
    const startMs = Date.now();
    const written = waiting.map((pod, i) => bindPod(gathering, { pod, node: nodes[i % nodes.length] ?? '' }));
    const [{ lastMs }] = await Promise.all([bindingsOf(client, awaited, timeoutSignal(60_000)), ...written]);
    return lastMs - startMs;
  });
  await removeCopies(loop, pods, `${measuredNamespace}/${awaited.prefix}`);
  return (count * 1000) / tookMs;
}

/** Wins the scheduler's election, does the work with the term's client, and resigns. */
async function asLeader(client: ApiClient, work: (fenced: ApiClient) => Promise<number>): Promise<number> {
  const done = new AbortController();
  let result = NaN;
  const elector = createLeaderElector({
    client,
    name: 'kube-scheduler',
    identity: 'plain-loop',
    ttlSeconds: 15,
    async onStartedLeading(term) {
      result = await work(term.client);
      done.abort();
    },
  });
  await elector.run(done.signal);
  return result;
}
