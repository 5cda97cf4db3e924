/** Watches pods get their nodes. The scheduler and the plain loop are timed by the same watch. */
import { type Pod, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { measuredNamespace } from './templates.ts';

/** Moments of the wall clock, which the scheduler's log has too. */
interface Bindings {
  readonly firstMs: number;
  readonly lastMs: number;
}

interface AwaitedPods {
  /** The beginning of the pods' names. */
  readonly prefix: string;
  readonly count: number;
  /** A version from before the first binding. */
  readonly resourceVersion: string;
}

export async function bindingsOf(
  client: ApiClient,
  { prefix, count, resourceVersion }: AwaitedPods,
  signal: AbortSignal,
): Promise<Bindings> {
  const bound = new Set<string>();
  let firstMs = 0;
  for await (const { object } of client
    .resource(pods)
    .watch({ namespace: measuredNamespace, resourceVersion, signal })) {
    const { metadata, spec } = object as Pod;
    if (!metadata.name.startsWith(prefix) || (spec.nodeName ?? '') === '') continue;
    firstMs ||= Date.now();
    bound.add(metadata.name);
    if (bound.size === count) return { firstMs, lastMs: Date.now() };
  }
  throw new Error(`the watch ended after ${bound.size} of ${count} bindings`);
}

/** The API server's cache shows all pods once this has answered. */
export const versionNow = async (client: ApiClient): Promise<string> =>
  (await client.resource(pods).list({ namespace: measuredNamespace, limit: 1 })).resourceVersion;
