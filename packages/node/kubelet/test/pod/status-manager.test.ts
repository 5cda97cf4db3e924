/** Tests the status manager, which writes pod statuses to the API server. */
import { type Pod, pods } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createTaskGroup, silentLogger, systemClock, systemRandomness } from '@flotilla/base';
import t from 'tap';
import { createStatusManager } from '../../dist/status/status-manager.js';
import { fake } from '../support/fakes.ts';

t.test("the status manager keeps a pod's first startTime when a later status has a different one", async (t) => {
  const client = createMemoryServer({ clock: systemClock, randomness: systemRandomness }).client();
  const pod: Pod = await client.resource(pods).create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: 'default', name: 'web' },
    spec: { nodeName: 'node-1', containers: [{ name: 'main', image: 'none' }] },
  });
  const statuses = createStatusManager({ client, logger: silentLogger });
  const group = createTaskGroup();
  t.teardown(() => group.close());
  statuses.start(group);
  for (const status of [
    { phase: 'Pending', startTime: '2026-01-01T00:00:00Z' },
    { phase: 'Running', startTime: '2026-01-01T00:00:01Z' },
  ]) {
    statuses.set(pod, status);
    await statuses.delivered(pod, group.signal);
  }
  const { status } = await client.resource(pods).get(pod.metadata);
  t.has(status, { phase: 'Running', startTime: '2026-01-01T00:00:00Z' });
});

for (const phase of ['Failed', 'Running'])
  t.test(`a status computed during the write of a container's end does not undo it in a ${phase} pod`, async (t) => {
    const client = createMemoryServer({ clock: systemClock, randomness: systemRandomness }).client();
    const resource = client.resource(pods);
    const pod: Pod = await resource.create({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { namespace: 'default', name: 'job' },
      spec: { nodeName: 'node-1', restartPolicy: 'Never', containers: [{ name: 'main', image: 'none' }] },
    });
    const statusWith = (state: object, phase: string) => ({
      phase,
      containerStatuses: [{ name: 'main', image: 'none', imageID: '', ready: false, restartCount: 0, state }],
    });
    const ended = statusWith({ terminated: { exitCode: 137 } }, phase);
    let patches = 0;
    const patch: typeof resource.patch = (...call) => {
      if (++patches === 1) statuses.set(pod, statusWith({ waiting: { reason: 'ContainerCreating' } }, 'Pending'));
      // The server would refuse a second patch, which the manager would then retry for ever.
      return patches === 1 ? resource.patch(...call) : resource.get(pod.metadata);
    };
    const statuses = createStatusManager({ client: fake({ resource: () => ({ patch }) }), logger: silentLogger });
    const group = createTaskGroup();
    t.teardown(() => group.close());
    statuses.start(group);
    statuses.set(pod, ended);
    await statuses.delivered(pod, group.signal);
    t.has((await resource.get(pod.metadata)).status, ended);
    t.equal(patches, 1);
  });
