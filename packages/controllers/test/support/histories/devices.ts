/** The invariants of resource claims and of tainted devices. */
import { isControlledBy, isFinished, isTerminating, pods, resourceClaims, resourceSlices } from '@flotilla/api';
import {
  allocate,
  createClaim,
  createPod,
  createTemplate,
  finishPod,
  fromTemplate,
  putSlice,
  shared,
} from '../devices.ts';
import { all, differences, ignoringGone, livingPods, pick } from './edits.ts';
import type { Subject } from './history.ts';
import type { World } from './environment.ts';

const freshName = ({ server }: World): string => `web-${server.history.revision}`;

const claims: Subject = {
  name: 'a living pod has exactly one claim from its template, and only living pods hold claims',
  controllers: ['resourceclaim-controller'],
  nodes: 0,
  async arrange({ client }) {
    await createTemplate(client);
    await allocate(client, await createClaim(client));
    await createPod(client, 'first', fromTemplate, 'n1');
  },
  edits: {
    'create a pod': (world, dice) =>
      createPod(world.client, freshName(world), dice % 3 === 0 ? shared : fromTemplate, 'n1'),
    async 'end a pod'(world, dice) {
      const pod = pick(await livingPods(world), dice);
      if (pod && dice % 3 === 0) await world.client.resource(pods).delete(pod.metadata, { gracePeriodSeconds: 0 });
      else if (pod) await finishPod(world.client, pod.metadata.name);
    },
    async 'allocate the claims'(world) {
      const waiting = (await all(world, resourceClaims)).filter(
        (one) => !one.status?.allocation && !isTerminating(one),
      );
      for (const claim of waiting) await ignoringGone(allocate(world.client, claim));
    },
    async 'delete a claim'(world, dice) {
      const claim = pick(await all(world, resourceClaims), dice);
      if (claim) await ignoringGone(world.client.resource(resourceClaims).delete(claim.metadata));
    },
    'delay the claims': ({ server }) => Promise.resolve(server.history.holdWatches('resource.k8s.io/resourceclaims')),
  },
  async problems(world) {
    const [everyPod, everyClaim] = [await all(world, pods), await all(world, resourceClaims)];
    const living = new Set((await livingPods(world)).map(({ metadata }) => metadata.uid));
    const ofPods = everyPod.flatMap((pod) => {
      const owned = everyClaim.filter((claim) => isControlledBy(claim, pod)).map(({ metadata }) => metadata.name);
      const needsOne = !isFinished(pod) && pod.spec.resourceClaims?.[0]?.resourceClaimTemplateName !== undefined;
      return differences(
        { owned },
        { owned: needsOne ? [pod.status?.resourceClaimStatuses?.[0]?.resourceClaimName] : [] },
      );
    });
    const ofClaims = everyClaim.flatMap((claim) => {
      const { reservedFor = [] } = claim.status ?? {};
      const dead = reservedFor.filter(({ uid }) => !living.has(uid)).length;
      return differences(
        { dead, lingers: isTerminating(claim) && reservedFor.length === 0 },
        { dead: 0, lingers: false },
      );
    });
    return [...ofPods, ...ofClaims];
  },
};

const taint = { key: 'example.com/broken', effect: 'NoExecute' };

const taints: Subject = {
  name: 'a pod leaves a tainted device, unless its claim tolerates the taint for ever',
  controllers: ['device-taint-eviction-controller'],
  nodes: 0,
  async arrange({ client }) {
    const tolerations = { never: [], briefly: [{ ...taint, tolerationSeconds: 5 }], always: [taint] };
    for (const [name, own] of Object.entries(tolerations)) {
      await allocate(client, await createClaim(client, name), { tolerations: own });
      await createPod(client, name, { name: 'gpu', resourceClaimName: name }, 'n1');
    }
  },
  edits: {
    'taint the device': ({ client }) => putSlice(client, [taint]),
    'mend the device': ({ client }) => putSlice(client, []),
    'create a pod': (world) =>
      createPod(world.client, freshName(world), { name: 'gpu', resourceClaimName: 'briefly' }, 'n1'),
  },
  async problems(world) {
    const [slice] = await all(world, resourceSlices);
    const living = (await livingPods(world)).map(({ metadata }) => metadata.name);
    if (!slice) return differences({ living: living.length }, { living: (await all(world, pods)).length });
    const isTainted = (slice.spec.devices?.[0]?.taints ?? []).length > 0;
    return differences(
      { living: isTainted ? living : living.filter((name) => name === 'always') },
      { living: ['always'] },
    );
  },
};

export const deviceSubjects: readonly Subject[] = [claims, taints];
