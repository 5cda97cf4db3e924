/** The ReplicaSet controller. It keeps the number of a ReplicaSet's active pods equal to `spec.replicas`. */
import { replicaSets } from '@flotilla/api';
import { selectingOwner } from '../ownership/owner-kind.ts';
import { replicasController } from './replicas.ts';

export const replicaSetController = replicasController(
  { name: 'replicaset-controller', serviceAccount: 'replicaset-controller' },
  selectingOwner(replicaSets),
);
