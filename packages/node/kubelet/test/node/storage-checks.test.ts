/** Tests how often the kubelet measures the ephemeral storage of pods, on a manual clock. */
import t from 'tap';
import type { Pod } from '@flotilla/api';
import { createManualClock, createTaskGroup, silentLogger } from '@flotilla/base';
import type { StatsService } from '@flotilla/cri';
import { createEvictions } from '../../dist/eviction/evictions.js';
import { diskUsage, machineUsage } from '../../dist/stats/machine-usage.js';
import type { ContainerUsage } from '../../dist/stats/usage.js';

t.test(
  'one slow disk usage measurement does not suspend the checks of ephemeral storage limits for minutes',
  async (t) => {
    const [clock, group, directory] = [createManualClock(), createTaskGroup(), t.testdir()];
    t.teardown(() => group.close());
    const metadata = { name: 'hoarder', namespace: 'default', uid: 'u' };
    const resources = { limits: { 'ephemeral-storage': '1Mi' } };
    const pod: Pod = { apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers: [{ name: 'main', resources }] } };
    const totals = { machine: machineUsage(), disk: diskUsage(directory), imageDisk: undefined };
    const containers = [{ id: 'c', name: 'main', pod: metadata } as ContainerUsage];
    const measuredAtMs: number[] = [];
    const stats: Partial<StatsService> = {
      processesOf: () => [],
      async writableLayer() {
        if (measuredAtMs.push(clock.monotonicMs()) === 1) await clock.advance(10_000);
        return { bytes: 0, inodes: 0 };
      },
    };
    createEvictions({
      settings: undefined,
      usage: {
        totals: async () => totals,
        read: async () => ({ ...totals, containers, atMs: 0, cpuRate: undefined, volumesOf: () => [] }),
      },
      disk: { stats: stats as StatsService, podsDirectory: directory, logsDirectory: directory },
      clock,
      logger: silentLogger,
      pods: () => [pod],
      evict: async () => undefined,
      freeDisk: async () => undefined,
      onPressureEviction: () => undefined,
      changed: () => undefined,
      record: () => undefined,
    }).start(group);
    // Advance the clock only while the eviction loop sleeps, not while it reads the disk.
    while (measuredAtMs.length < 2) await (clock.pending > 0 ? clock.advance(10_000) : new Promise(setImmediate));
    t.equal((measuredAtMs[1] ?? 0) - (measuredAtMs[0] ?? 0), 40_000);
  },
);
