/** One round of churn creates and uses one of everything that can leak, and then deletes it all. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { daemonSets, deployments, jobs, persistentVolumes } from '@flotilla/api';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { applyAll, deleteAll, persist, runOn } from './actions.ts';
import type { SoakCluster } from './clusters.ts';
import { churnElections } from './elections.ts';
import { type Round, clientObjects, clusterObjects, describeRound, resident, serverObjects } from './manifests.ts';
import { abandonWatches, churnStreams } from './streams.ts';

/** Loads the base image from `busyboxArchive`, and starts the pods that stay for the whole run, one on each node. */
export async function prepareChurn(cluster: SoakCluster, busyboxArchive: string): Promise<void> {
  const { api, machines } = cluster;
  await persist('the base image is loaded', () => runOn(machines[0], 'flotilla image load "$1"', busyboxArchive));
  await applyAll(cluster, [resident]);
  await persist('the resident pods are ready', async () => {
    const { status } = await api.resource(daemonSets).get(resident.metadata);
    return status?.numberReady === machines.length;
  });
}

/**
 * Runs one round of creating, using and deleting objects. Afterwards the round's objects are gone from the API, but the
 * machines may still be cleaning up.
 */
export async function churnRound(cluster: SoakCluster, number: number): Promise<void> {
  const { api } = cluster;
  const round = describeRound(number);
  const at = { namespace: round.name, name: round.name };
  await buildImage(cluster, round);
  await churnElections(cluster, number);
  await applyAll(cluster, [...clusterObjects(round), ...serverObjects(round)]);
  await persist(`the pods of ${round.name} are ready`, async () => {
    const { spec, status } = await api.resource(deployments).get(at);
    return status?.readyReplicas === spec.replicas;
  });
  const dropWatches = await abandonWatches(cluster, round);
  try {
    await applyAll(cluster, clientObjects(round));
    await churnStreams(cluster, round);
    await persist(
      `the Job of ${round.name} has succeeded`,
      async () => ((await api.resource(jobs).get(at)).status?.succeeded ?? 0) > 0,
    );
    await deleteAll(cluster, clusterObjects(round));
  } finally {
    dropWatches();
  }
  await persist(
    `the volume of ${round.name} is deleted`,
    async () => (await api.resource(persistentVolumes).list()).items.length === 0,
  );
  await removeImage(cluster, round);
}

async function buildImage({ machines, scratch }: SoakCluster, { name, image }: Round): Promise<void> {
  const context = join(scratch, 'context');
  mkdirSync(context, { recursive: true });
  writeFileSync(join(context, 'page'), `${name}\n`);
  writeFileSync(
    join(context, 'Dockerfile'),
    `FROM ${busyboxImage}\nCOPY page /\nRUN mkdir /www && cp page /www/index.html\n`,
  );
  await persist(`${image} is built`, () => runOn(machines[0], 'flotilla image build --tag "$1" "$2"', image, context));
}

/**
 * Kubelets collect unused images only when the disk is 85 % full. Each round therefore removes its image explicitly, as
 * a user would, so that any file that remains indicates a leak.
 */
async function removeImage({ machines }: SoakCluster, { image }: Round): Promise<void> {
  // An earlier attempt may have removed the tag before it failed.
  const remove = 'flotilla image rm "$1" || { images=$(flotilla image ls) && ! echo "$images" | grep "$1"; }';
  await persist(`${image} is removed`, () => runOn(machines[0], remove, image));
  for (const machine of machines) {
    await persist(`the images of ${machine.host.name} are pruned`, () =>
      runOn(machine, 'flotilla image prune --all --yes'),
    );
  }
}
