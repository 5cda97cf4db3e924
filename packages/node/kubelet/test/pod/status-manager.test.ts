/** Tests the status manager, which writes pod statuses to the API server. */
import { type Pod, pods } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createTaskGroup, silentLogger, systemClock, systemRandomness } from '@flotilla/base';
import t from 'tap';
import { createStatusManager } from '../../dist/status/status-manager.js';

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
