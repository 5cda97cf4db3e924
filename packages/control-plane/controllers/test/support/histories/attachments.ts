/**
 * Invariants of the attach-detach controller, for the randomized history tests. Two of them must hold at all times, so
 * they are checked after every request for a VolumeAttachment.
 */
import { nodes, volumeAttachments } from '@flotilla/api';
import {
  createUser,
  createVolume,
  readAttachmentNodes,
  removeUser,
  reportNode,
  runAttacher,
  volume,
} from '../attachments.ts';
import { all, differences, ignoringGone, livingPods } from './edits.ts';
import type { Subject } from './history.ts';
import type { Environment } from './environment.ts';

const violations = new WeakMap<Environment, string[]>();

function checkWrites(environment: Environment): void {
  const found: string[] = [];
  violations.set(environment, found);
  environment.server.interceptAnswer = async ({ ref }) => {
    if (ref.resource !== 'volumeattachments') return;
    const { attachments } = await readAttachmentNodes(environment.client);
    if (attachments.length > 1) found.push(`the volume is attached to ${attachments.join(' and ')}`);
    for (const { metadata, status } of await all(environment, nodes)) {
      const isMounted = status?.volumesInUse?.includes(volume) === true;
      if (isMounted && !attachments.includes(metadata.name)) found.push(`${metadata.name} lost a mounted volume`);
    }
  };
}

/**
 * Simulates the kubelets. Each kubelet mounts the volume if a pod on its node needs it and the Node lists it as
 * attached, and unmounts it if no pod needs it.
 */
async function runKubelets(environment: Environment): Promise<void> {
  const needing = (await livingPods(environment)).map(({ spec }) => spec.nodeName);
  for (const { metadata, status } of await all(environment, nodes)) {
    if (!needing.includes(metadata.name)) await reportNode(environment.client, metadata.name, { volumesInUse: null });
    else if (status?.volumesAttached?.some(({ name }) => name === volume)) {
      const mounted = {
        apiVersion: 'v1',
        kind: 'Node',
        metadata,
        spec: {},
        status: { ...status, volumesInUse: [volume] },
      };
      await ignoringGone(environment.client.resource(nodes).updateStatus(mounted));
    }
  }
}

const attaching: Subject = {
  name: 'a ReadWriteOnce volume is attached to one node that needs it, and is never detached while mounted',
  controllers: ['persistentvolume-attach-detach-controller'],
  nodes: 0,
  async arrange(environment) {
    checkWrites(environment);
    await createVolume(environment.client);
    await createUser(environment.client, { name: 'first', nodeName: 'n1' });
    await environment.clock.advance(100);
  },
  edits: {
    'create a pod': ({ client, server }, dice) =>
      createUser(client, { name: `web-${server.history.revision}`, nodeName: `n${1 + (dice % 2)}` }),
    async 'move the pods'(environment, dice) {
      for (const { metadata } of await livingPods(environment)) await removeUser(environment.client, metadata.name);
      if (dice % 3 > 0) await createUser(environment.client, { name: 'moved', nodeName: `n${dice % 3}` });
    },
    async 'attach and mount'(environment) {
      await ignoringGone(runAttacher(environment.client));
      await environment.clock.advance(100);
      await runKubelets(environment);
    },
    'delay attachments or nodes': ({ server }, dice) =>
      Promise.resolve(
        server.history.holdWatches(dice % 2 === 0 ? '/nodes' : `storage.k8s.io/${volumeAttachments.plural}`),
      ),
  },
  async problems(environment) {
    // Moving the volume to another node takes three rounds: unmount, detach and attach.
    for (let round = 0; round < 3; round++) {
      await runKubelets(environment);
      await ignoringGone(runAttacher(environment.client));
      await environment.clock.advance(2000);
    }
    const needing = (await livingPods(environment)).map(({ spec }) => spec.nodeName);
    const places = await readAttachmentNodes(environment.client);
    const wanted = needing.length === 0 ? [] : [needing.find((name) => name === places.listed[0]) ?? needing[0]];
    return [...(violations.get(environment) ?? []), ...differences(places, { attachments: wanted, listed: wanted })];
  },
};

export const attachmentSubjects: readonly Subject[] = [attaching];
