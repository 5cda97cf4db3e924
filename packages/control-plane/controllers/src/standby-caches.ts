/**
 * When the caches run. In a small cluster they run as long as the process, so a standby takes over at once. In a large
 * one that would double the controllers' memory and the API server's watch traffic: the standby then holds nothing, as in
 * Kubernetes, and lists when it is elected.
 */
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type TaskGroup, createTaskGroup } from '@flotilla/base';
import type { ControllerContext, ControllerDefinition } from './framework/controller.ts';
import { type CacheOptions, createCaches, qualifiedResourceName } from './caches/caches.ts';
import { createEveryResource } from './caches/every-resource.ts';

type AllCaches = Pick<ControllerContext, 'caches' | 'everyResource'>;

export interface StandbyCaches {
  /** Runs a term. The caches run at least until it ends, but may still be empty when it begins. */
  during(term: (caches: AllCaches) => Promise<void>): Promise<void>;
  close(): Promise<void>;
}

export interface StandbyOptions extends CacheOptions {
  readonly clock: Clock;
  readonly controllers: readonly ControllerDefinition[];
  /** With more pods than this, a standby drops its caches. */
  readonly warmPodsMax: number;
  /** Fails if a cache does. */
  readonly group: TaskGroup;
}

export function startStandbyCaches(client: ApiClient, standby: StandbyOptions): StandbyCaches {
  const { controllers, warmPodsMax, group, ...options } = standby;
  const types = new Map(controllers.flatMap(({ reads }) => reads).map((type) => [qualifiedResourceName(type), type]));
  let running: (AllCaches & { readonly tasks: TaskGroup }) | undefined;
  let isLeading = false;
  let podCount = 0;

  const dropIfLarge = (): void => {
    if (isLeading || podCount <= warmPodsMax || !running) return;
    options.logger?.info('the standby drops its caches', { warmPodsMax });
    void running.tasks.close();
    running = undefined;
  };
  const onPods = (count: number): void => {
    podCount = count;
    dropIfLarge();
  };
  const start = (): NonNullable<typeof running> => {
    const caches = createCaches(client, types.values(), { ...options, onPods });
    const shared = { caches, has: (word: string) => types.has(word) };
    const everyResource = createEveryResource(client, { ...options, shared });
    const tasks = createTaskGroup();
    caches.start(tasks);
    if (controllers.some(({ readsEverything }) => readsEverything)) everyResource.start(tasks);
    group.run('the caches', () => tasks.stopped);
    return { caches, everyResource, tasks };
  };
  running = start();

  return {
    async during(term) {
      isLeading = true;
      try {
        const { caches, everyResource } = (running ??= start());
        await term({ caches, everyResource });
      } finally {
        isLeading = false;
        dropIfLarge();
      }
    },
    close: async () => await running?.tasks.close(),
  };
}
