/**
 * A test fixture that runs a scheduler against an in-memory API server, with a clock that the test advances manually.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Pod, pods } from '@flotilla/api';
import { type ApiClient, type MemoryServer, createMemoryServer } from '@flotilla/api-client';
import { createManualClock, seededRandomness } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import {
  type SchedulerConfiguration,
  defaultConfiguration,
  readConfiguration,
  startScheduler,
} from '@flotilla/scheduler';
import { schedulerMetrics } from '@flotilla/scheduler/metrics';
import type { Test } from 'tap';

interface Fixture {
  readonly client: ApiClient;
  readonly server: MemoryServer;
  /**
   * Blocks the API calls that satisfy `matches` until the returned function is called. If that function is given an
   * error, the blocked calls fail with it.
   */
  hold(matches: (call: Parameters<MemoryServer['intercept']>[0]) => boolean): (error?: Error) => void;
  /** Starts an additional scheduler. */
  start(configuration: SchedulerConfiguration): Promise<void>;
  /** Stops all schedulers. */
  stop(): Promise<void>;
  /** Returns the first scheduler's metrics in the Prometheus text format. */
  metrics(): Promise<string>;
  /** Advances the clock by `ms` in small steps, letting the scheduler and the API server run between the steps. */
  run(ms: number): Promise<void>;
  /** Makes the schedulers' work seem to take time: each reading of their monotonic clock then adds `ms` to it. */
  slowDown(ms: number): void;
  pod(name: string): Promise<Pod>;
  /** Returns the name of the pod's node or, if the pod is not bound, the message of its PodScheduled condition. */
  place(name: string): Promise<string>;
}

export async function cluster(t: Test, first: SchedulerConfiguration = defaultConfiguration): Promise<Fixture> {
  const registry = new Metrics();
  const metrics = schedulerMetrics(registry);
  const clock = createManualClock();
  let [readingMs, workedMs] = [0, 0];
  const slowClock = { ...clock, monotonicMs: () => clock.monotonicMs() + (workedMs += readingMs) };
  const randomness = seededRandomness(1);
  const server = createMemoryServer({ clock, randomness });
  const client = server.client();
  const running: { close(): Promise<void> }[] = [];
  const stop = async (): Promise<void> => {
    for (const scheduler of running.splice(0)) await scheduler.close();
  };
  t.teardown(stop);
  let started = 0;
  const start = async (configuration: SchedulerConfiguration): Promise<void> => {
    const own = { identity: `s${started}`, metrics: started++ === 0 ? metrics : undefined };
    const scheduler = await startScheduler({
      client: server.client(),
      configuration,
      clock: slowClock,
      randomness,
      ...own,
    });
    running.push(scheduler);
  };
  await start(first);
  const run = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms; passed += 100) await clock.advance(100);
  };
  const get = (name: string): Promise<Pod> => client.resource(pods).get({ namespace: 'default', name });
  return {
    client,
    server,
    start,
    stop,
    hold(matches) {
      let release: (error?: Error) => void = () => undefined;
      const released = new Promise<Error | undefined>((resolve) => (release = resolve));
      server.intercept = async (call) => {
        const error = matches(call) ? await released : undefined;
        if (error) throw error;
      };
      return (error) => {
        server.intercept = () => undefined;
        release(error);
      };
    },
    metrics: () => registry.text(),
    run,
    slowDown: (ms) => void (readingMs = ms),
    pod: get,
    async place(name) {
      const { spec, status } = await get(name);
      return spec.nodeName ?? status?.conditions?.find(({ type }) => type === 'PodScheduled')?.message ?? '';
    },
  };
}

/**
 * Writes a KubeSchedulerConfiguration with these fields to a temporary directory and parses it. The directory is
 * removed when the test ends.
 */
export async function configured(t: Test, fields: Readonly<Record<string, unknown>>): Promise<SchedulerConfiguration> {
  const directory = await mkdtemp(join(tmpdir(), 'scheduler-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const file = join(directory, 'config.yaml');
  const head = { apiVersion: 'kubescheduler.config.k8s.io/v1', kind: 'KubeSchedulerConfiguration' };
  await writeFile(file, JSON.stringify({ ...head, ...fields }));
  return readConfiguration(file);
}
