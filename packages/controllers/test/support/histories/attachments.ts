/** The invariants of attachments. Two of them hold at every moment, so each write of an attachment is checked as it comes. */
import { nodes, volumeAttachments } from '@flotilla/api';
import { createUser, createVolume, placesOf, removeUser, reportNode, runAttacher, volume } from '../attachments.ts';
import { all, differences, ignoringGone, livingPods } from './edits.ts';
import type { Subject } from './history.ts';
import type { World } from './environment.ts';

const violations = new WeakMap<World, string[]>();

function checkWrites(world: World): void {
  const found: string[] = [];
  violations.set(world, found);
  world.server.interceptAnswer = async ({ ref }) => {
    if (ref.resource !== 'volumeattachments') return;
    const { attachments } = await placesOf(world.client);
    if (attachments.length > 1) found.push(`the volume is attached to ${attachments.join(' and ')}`);
    for (const { metadata, status } of await all(world, nodes)) {
      const isMounted = status?.volumesInUse?.includes(volume) === true;
      if (isMounted && !attachments.includes(metadata.name)) found.push(`${metadata.name} lost a mounted volume`);
    }
  };
}

/** Each kubelet mounts the volume where it is listed and needed, and unmounts it elsewhere. */
async function runKubelets(world: World): Promise<void> {
  const needing = (await livingPods(world)).map(({ spec }) => spec.nodeName);
  for (const { metadata, status } of await all(world, nodes)) {
    if (!needing.includes(metadata.name)) await reportNode(world.client, metadata.name, { volumesInUse: null });
    else if (status?.volumesAttached?.some(({ name }) => name === volume)) {
      const mounted = {
        apiVersion: 'v1',
        kind: 'Node',
        metadata,
        spec: {},
        status: { ...status, volumesInUse: [volume] },
      };
      await ignoringGone(world.client.resource(nodes).updateStatus(mounted));
    }
  }
}

const attaching: Subject = {
  name: 'a volume for one node is attached where a pod needs it, never twice, and stays while it is mounted',
  controllers: ['persistentvolume-attach-detach-controller'],
  nodes: 0,
  async arrange(world) {
    checkWrites(world);
    await createVolume(world.client);
    await createUser(world.client, { name: 'first', nodeName: 'n1' });
    await world.clock.advance(100);
  },
  edits: {
    'create a pod': ({ client, server }, dice) =>
      createUser(client, { name: `web-${server.history.revision}`, nodeName: `n${1 + (dice % 2)}` }),
    async 'move the pods'(world, dice) {
      for (const { metadata } of await livingPods(world)) await removeUser(world.client, metadata.name);
      if (dice % 3 > 0) await createUser(world.client, { name: 'moved', nodeName: `n${dice % 3}` });
    },
    async 'attach and mount'(world) {
      await ignoringGone(runAttacher(world.client));
      await world.clock.advance(100);
      await runKubelets(world);
    },
    'delay attachments or nodes': ({ server }, dice) =>
      Promise.resolve(
        server.history.holdWatches(dice % 2 === 0 ? '/nodes' : `storage.k8s.io/${volumeAttachments.plural}`),
      ),
  },
  async problems(world) {
    // A move takes three rounds: unmount, detach, attach.
    for (let round = 0; round < 3; round++) {
      await runKubelets(world);
      await ignoringGone(runAttacher(world.client));
      await world.clock.advance(2000);
    }
    const needing = (await livingPods(world)).map(({ spec }) => spec.nodeName);
    const places = await placesOf(world.client);
    const wanted = needing.length === 0 ? [] : [needing.find((name) => name === places.listed[0]) ?? needing[0]];
    return [...(violations.get(world) ?? []), ...differences(places, { attachments: wanted, listed: wanted })];
  },
};

export const attachmentSubjects: readonly Subject[] = [attaching];
