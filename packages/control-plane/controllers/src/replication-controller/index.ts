/**
 * The controller for ReplicationControllers, the predecessor of ReplicaSets. Their selectors can only test labels for
 * equality.
 */
import { replicationControllers, requirementsOfMap } from '@flotilla/api';
import { replicasController } from '../replica-set/replicas.ts';

export const replicationController = replicasController(
  {
    name: 'replicationcontroller-controller',
    eventSource: 'replication-controller',
    serviceAccount: 'replication-controller',
  },
  {
    type: replicationControllers,
    selectorOf: ({ spec }) => requirementsOfMap(spec.selector),
  },
);
