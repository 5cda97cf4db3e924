/**
 * Keeps a replica that can't fill its caches from blocking one that can. As a leader, it gives way. As a standby, it is
 * not ready, and after giving way it doesn't campaign until it can list and watch again. A namespace that is missing or
 * being deleted is not a problem: its caches count as empty.
 */
import type { KubeObject } from '@flotilla/api';
import { type Clock, type Logger, errorMessageOf, sleep, timeoutSignal, withAnySignal, repeat } from '@flotilla/base';
import type { ApiClient, InNamespace, ResourceType } from '../client/client.ts';
import type { InformerOptions } from '../informer/informer.ts';
import { isForbidden, isNotFound, isUnauthorized } from '../transport/errors.ts';
import type { Selectors } from '../transport/transport.ts';
import { type MissingNamespaces, trackMissingNamespaces } from './missing-namespaces.ts';
import type { ControllerSetup, ControllerTerm } from './term.ts';

/** A collection that a controller caches. */
export interface CacheSource extends InNamespace, Pick<Selectors, 'fieldSelector'> {
  readonly kind: ResourceType;
}

export interface CacheProblem {
  readonly message: string;
  /** True for a missing permission, credential or kind. False for what may be an outage. */
  readonly isRefusal: boolean;
}

export interface CacheGuard {
  /** The result of the last check. */
  problem(): CacheProblem | undefined;
  /** Repeats the check until the signal is aborted, except while `isIdle` returns true. */
  monitor(signal: AbortSignal, isIdle: () => boolean): Promise<void>;
  /** Resolves when a check succeeds, or the signal is aborted. */
  untilReadable(signal: AbortSignal): Promise<void>;
  /** Returns a setup that calls `giveWay` when one of its informers is forbidden, or does not sync in time. */
  guard(setup: ControllerSetup, giveWay: () => void): ControllerSetup;
}

interface GuardOptions {
  readonly client: ApiClient;
  /** The collections that are known before the first term. */
  readonly declared: readonly CacheSource[];
  readonly leaseNamespace: string;
  readonly syncTimeoutMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

const checkTimeoutMs = 10_000;
const recheckMs = 30_000;
const problemRecheckMs = 2000;

export function createCacheGuard(options: GuardOptions): CacheGuard {
  const { client, declared, syncTimeoutMs, clock, logger } = options;
  const missing = trackMissingNamespaces(options);
  /** The collection because of which this replica last gave way. */
  let failed: readonly CacheSource[] = [];
  let problem: CacheProblem | undefined =
    declared.length === 0 ? undefined : { message: 'the permissions have not been checked yet', isRefusal: true };

  const check = async (signal: AbortSignal): Promise<void> => {
    const problems = await Promise.all(
      [...failed, ...declared].map((source) => findProblem(source, { client, missing, signal })),
    );
    if (signal.aborted) return;
    const found = problems.find((one) => one?.isRefusal) ?? problems.find((one) => one !== undefined);
    if (found?.isRefusal && found.message !== problem?.message) logger.warn('not ready', { reason: found.message });
    problem = found;
    if (!found) failed = [];
  };

  const guardTerm = (term: ControllerTerm, giveWay: () => void): ControllerTerm => ({
    ...term,
    informer<T extends KubeObject>(kind: ResourceType<T>, own: InformerOptions<T> = {}) {
      const source = { kind, namespace: own.namespace, fieldSelector: own.fieldSelector };
      let lastFailure = 'no response';
      const resign = (found: CacheProblem): void => {
        if (term.signal.aborted) return;
        [failed, problem] = [[source], found];
        logger.error('giving up the leadership', { reason: found.message });
        giveWay();
      };
      // An API server that is starting may forbid a call by mistake, so a refusal is confirmed after a pause.
      const confirm = async (signal: AbortSignal): Promise<void> => {
        await sleep(clock, problemRecheckMs, signal);
        const found = await findProblem(source, { client, missing, signal });
        if (found?.isRefusal) resign(found);
      };
      const onFailure = (error: unknown): void => {
        own.onFailure?.(error);
        lastFailure = errorMessageOf(error);
        if (isForbidden(error)) term.tasks.run(`permission check of ${kind.plural}`, confirm);
      };
      const isCollectionGone = async (error: unknown, signal: AbortSignal): Promise<boolean> =>
        isForbidden(error) && (await missing.lookUp(source.namespace, signal)) === 'missing';
      const informer = term.informer(kind, { ...own, onFailure, isCollectionGone });
      informer.onChange({
        relisted: () => term.tasks.run('namespace check', (signal) => missing.noteReadable(source.namespace, signal)),
      });
      term.tasks.run(`sync deadline of ${kind.plural}`, async (signal) => {
        await sleep(clock, syncTimeoutMs, signal);
        const late = `the cache of ${kind.plural} has not synced within ${syncTimeoutMs} ms (cacheSyncTimeoutMs)`;
        if (!informer.hasSynced()) resign({ message: `${late}: ${lastFailure}`, isRefusal: false });
      });
      return informer;
    },
  });

  return {
    problem: () => problem,
    monitor: (signal, isIdle) =>
      repeat(
        async () => {
          if (problem || !isIdle()) await check(signal);
          return problem && { delayMs: problemRecheckMs };
        },
        { clock, signal, periodMs: recheckMs },
      ),
    untilReadable: (signal) =>
      repeat(() => check(signal).then(() => (problem ? undefined : 'stop')), {
        clock,
        signal,
        periodMs: problemRecheckMs,
      }),
    guard: (setup, giveWay) => (term) => setup(guardTerm(term, giveWay)),
  };
}

interface CheckContext {
  readonly client: ApiClient;
  readonly missing: MissingNamespaces;
  readonly signal: AbortSignal;
}

/** Lists one object of a collection, and then watches the collection for at most a second. */
async function findProblem(
  { kind, namespace, fieldSelector }: CacheSource,
  { client, missing, signal: stopped }: CheckContext,
): Promise<CacheProblem | undefined> {
  const resource = client.resource(kind);
  let verb = 'list';
  try {
    await withAnySignal([stopped, timeoutSignal(checkTimeoutMs)], async (signal) => {
      const scope = { namespace, fieldSelector, signal };
      const { resourceVersion } = await resource.list({ ...scope, limit: 1 });
      verb = 'watch';
      const events = resource.watch({ ...scope, resourceVersion, allowWatchBookmarks: true, timeoutSeconds: 1 });
      for await (const _ of events) break;
      await missing.noteReadable(namespace, signal);
    });
    return undefined;
  } catch (error) {
    const state = isForbidden(error) ? await missing.lookUp(namespace, stopped) : undefined;
    if (state === 'missing') return undefined;
    const isRefusal = state === 'present' || isUnauthorized(error) || isNotFound(error);
    return { message: `failed to ${verb} ${kind.plural}: ${errorMessageOf(error)}`, isRefusal };
  }
}
