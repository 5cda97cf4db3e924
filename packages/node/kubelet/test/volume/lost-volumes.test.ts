/** Tests `lostVolumeFinder`, which selects the containers to restart after another program has deleted their volume. */
import type { Pod } from '@flotilla/api';
import t from 'tap';
import type { PodView } from '../../dist/pod/pod-view.js';
import { lostVolumeFinder } from '../../dist/worker/lost-volumes.js';

t.test(
  'when a memory-backed volume loses its files, the kubelet restarts the containers that had the volume mounted, if restartPolicy allows',
  async (t) => {
    const cases = [
      { restartPolicy: 'Always', mounts: 'token', startedAtMs: 99, restarts: [1, 1], events: 1 },
      { restartPolicy: 'OnFailure', mounts: 'token', startedAtMs: 99, restarts: [1, 1], events: 1 },
      { restartPolicy: 'Never', mounts: 'token', startedAtMs: 99, restarts: [0, 0], events: 2 },
      { restartPolicy: 'Always', mounts: 'token', startedAtMs: 100, restarts: [0, 0], events: 0 },
      { restartPolicy: 'Always', mounts: 'other', startedAtMs: 99, restarts: [0, 0], events: 0 },
    ];
    for (const { restartPolicy, mounts, startedAtMs, ...wanted } of cases) {
      const containers = [{ name: 'main', volumeMounts: [{ name: mounts, mountPath: '/m' }] }];
      const pod = { metadata: {}, spec: { restartPolicy, containers } } as unknown as Pod;
      const view = {
        containers: [{ id: 'a', name: 'main', state: 'CONTAINER_RUNNING', startedAtMs }],
      } as unknown as PodView;
      const losses = [new Map([['token', 100]])];
      let events = 0;
      const find = lostVolumeFinder(
        { takeLosses: () => losses.pop() ?? new Map<string, number>() },
        () => void events++,
      );
      const restarts = [find(pod, view).length, find(pod, view).length];
      t.strictSame({ restarts, events }, wanted, `${restartPolicy}, ${mounts}, started at ${startedAtMs}`);
    }
  },
);
