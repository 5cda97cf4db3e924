/** The parent's controller. Several may run; one leads, and its writes carry the fence of its term. */
import {
  type ApiClient,
  type LeaderTerm,
  createInformer,
  createLeaderElector,
  withoutManagedFields,
} from '@flotilla/api-client';
import { type Clock, type Logger, type Running, createTaskGroup, silentLogger, systemClock } from '@flotilla/base';
import { runAppsHub } from '../apps/index.ts';
import { managedClusters, registrationRequests } from '../clusters/kinds.ts';
import { electionName } from './installation.ts';
import { runLivenessMonitor } from './liveness.ts';
import { followHubs } from './presence.ts';
import { runRegistrar } from './registrar.ts';

export interface ParentControllerOptions {
  /** The caller owns the client, and must close it. */
  readonly client: ApiClient;
  /** The candidate's name in leader election; unique per process. */
  readonly identity: string;
  /** Default: 15. */
  readonly leaseTtlSeconds?: number | undefined;
  readonly logger?: Logger;
  readonly clock?: Clock;
}

export function startParentController(options: ParentControllerOptions): Running {
  const { client, identity, leaseTtlSeconds: ttlSeconds = 15, logger = silentLogger, clock = systemClock } = options;
  const group = createTaskGroup();
  const onStartedLeading = (term: LeaderTerm) => lead(term, { clock, logger });
  const elector = createLeaderElector({
    client,
    name: electionName,
    identity,
    ttlSeconds,
    onStartedLeading,
    clock,
    logger,
  });
  group.run('multicluster controller', (signal) => elector.run(signal));
  return group;
}

async function lead(term: LeaderTerm, common: { readonly clock: Clock; readonly logger: Logger }): Promise<void> {
  const { client } = term;
  const group = createTaskGroup();
  const signal = AbortSignal.any([term.signal, group.signal]);
  const clusters = createInformer(client, managedClusters, { ...common, transform: withoutManagedFields });
  const requests = createInformer(client, registrationRequests, common);
  let parts: readonly Promise<void>[] = [];
  try {
    const hubs = followHubs(client, { ...common, group });
    for (const informer of [clusters, requests]) informer.start(group);
    await Promise.all([clusters.waitForSync(signal), requests.waitForSync(signal)]);
    const context = { ...common, client, clusters, signal };
    parts = [runRegistrar(context, requests), runLivenessMonitor(context, hubs), runAppsHub(context)];
    // The first part that ends, as by a lost fence, ends the others.
    await Promise.race([...parts, group.stopped]);
  } finally {
    await Promise.allSettled([group.close(), ...parts]);
  }
}
