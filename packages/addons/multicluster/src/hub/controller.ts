/**
 * This file starts the multicluster controller of a parent cluster. Several replicas may run. Only the elected leader
 * is active, and its writes are fenced, so they fail once it has lost leadership.
 */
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
  /** A client of the parent cluster. The caller owns it and must close it. */
  readonly client: ApiClient;
  /** This replica's identity in the leader election. It must be unique per process. */
  readonly identity: string;
  /** The TTL of the leader's lease, in seconds. Default: 15. */
  readonly leaseTtlSeconds?: number | undefined;
  /**
   * Describes whether other replicas can exist. It lets a sole replica hold a long lease, and lets a restarted replica
   * take over immediately. See `LeaderElectorOptions`.
   */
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
