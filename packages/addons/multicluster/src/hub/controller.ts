/** The parent's controller. Several may run; one leads, and its writes carry the fence of its term. */
import type { ApiClient, Replication } from '@flotilla/api-client';
import { type ControllerTerm, startController } from '@flotilla/api-client/controller';
import { type Clock, type Logger, type Running, silentLogger } from '@flotilla/base';
import { setUpAppsHub } from '../apps/index.ts';
import { managedClusters } from '../clusters/kinds.ts';
import { electionName } from './installation.ts';
import { setUpLivenessMonitor } from './liveness.ts';
import { setUpNodeLabelLifter } from './node-labels.ts';
import { followHubs } from './presence.ts';
import { setUpRegistrar } from './registrar.ts';

export interface ParentControllerOptions {
  /** The caller owns the client, and must close it. */
  readonly client: ApiClient;
  /** The candidate's name in leader election; unique per process. */
  readonly identity: string;
  /** Default: 15. */
  readonly leaseTtlSeconds?: number | undefined;
  /** Lets a sole replica hold a long lease, and a restarted one take over at once: see `LeaderElectorOptions`. */
  readonly replication?: Replication | undefined;
  readonly logger?: Logger;
  readonly clock?: Clock;
}

export function startParentController(options: ParentControllerOptions): Running {
  return startController({
    logger: silentLogger,
    ...options,
    name: electionName,
    eventSource: 'multicluster-hub',
    setup,
  });
}

function setup(term: ControllerTerm): void {
  const { client, tasks, clock, logger } = term;
  const clusters = term.informer(managedClusters);
  setUpRegistrar(term, clusters);
  setUpLivenessMonitor(term, clusters, followHubs(client, { group: tasks, clock, logger }));
  setUpNodeLabelLifter(term, clusters);
  setUpAppsHub(term, clusters);
}
