/** Tests when a service that has exited releases its published ports. */
import t from 'tap';
import { withoutPortsIfExited } from '../../dist/plan/exited.js';
import { type Census, describeReplica } from '../../dist/plan/replicas.js';
import { pod, podStatus, spec } from '../support/objects.ts';

await t.test(
  'a Compose service releases its ports when its last replica has exited, and a Swarm service never',
  async (t) => {
    const compose = spec({ retention: { containerId: 'c', volumesId: 'v' } });
    const running = describeReplica(pod(podStatus.ready()), compose.task, 0);
    const cluster = { nodes: [], hasManagers: false, hasVirtualIps: false };
    const idle: Census = {
      desired: 2,
      replicas: [],
      leaving: [],
      completed: 0,
      hasGivenUp: false,
      rejection: undefined,
    };
    for (const [service, census, ports] of [
      [compose, { completed: 2 }, 0],
      [compose, { hasGivenUp: true }, 0],
      [compose, { completed: 1 }, 1],
      [compose, { hasGivenUp: true, replicas: [running] }, 1],
      [compose, { hasGivenUp: true, leaving: [running.pod] }, 1],
      [spec(), { completed: 2 }, 1],
    ] as const) {
      const subject = { namespace: 'shop', name: 'web', cluster, spec: { ...service, ports: [{ target: 80 }] } };
      t.equal(withoutPortsIfExited(subject, { ...idle, ...census }).spec.ports?.length, ports);
    }
  },
);
