/** Invariants of ResourceClaims, PodGroups and device taint eviction, for the randomized history tests. */
import {
  isControlledBy,
  isFinished,
  isTerminating,
  podGroups,
  pods,
  resourceClaims,
  resourceSlices,
} from '@flotilla/api';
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
import { all, at, create, differences, ignoringGone, livingPods, namesOf, pick, template } from './edits.ts';
import type { Subject } from './history.ts';
import type { Environment } from './environment.ts';

const freshName = ({ server }: Environment): string => `web-${server.history.revision}`;

const claims: Subject = {
  name: 'an active pod has exactly one ResourceClaim from its template, and only active pods have reservations',
  controllers: ['resourceclaim-controller'],
  nodes: 0,
  async arrange({ client }) {
    await createTemplate(client);
    await allocate(client, await createClaim(client));
    await createPod(client, 'first', fromTemplate, 'n1');
  },
  edits: {
    'create a pod': (environment, dice) =>
      createPod(environment.client, freshName(environment), dice % 3 === 0 ? shared : fromTemplate, 'n1'),
    async 'end a pod'(environment, dice) {
      const pod = pick(await livingPods(environment), dice);
      if (pod && dice % 3 === 0)
        await environment.client.resource(pods).delete(pod.metadata, { gracePeriodSeconds: 0 });
      else if (pod) await finishPod(environment.client, pod.metadata.name);
    },
    async 'allocate the claims'(environment) {
      const waiting = (await all(environment, resourceClaims)).filter(
        (one) => !one.status?.allocation && !isTerminating(one),
      );
      for (const claim of waiting) await ignoringGone(allocate(environment.client, claim));
    },
    async 'delete a claim'(environment, dice) {
      const claim = pick(await all(environment, resourceClaims), dice);
      if (claim) await ignoringGone(environment.client.resource(resourceClaims).delete(claim.metadata));
    },
    'delay the claims': ({ server }) => Promise.resolve(server.history.holdWatches('resource.k8s.io/resourceclaims')),
  },
  async problems(environment) {
    const [everyPod, everyClaim] = [await all(environment, pods), await all(environment, resourceClaims)];
    const living = new Set((await livingPods(environment)).map(({ metadata }) => metadata.uid));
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
  name: 'a pod is evicted from a tainted device unless its ResourceClaim tolerates the taint indefinitely',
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
    'create a pod': (environment) =>
      createPod(environment.client, freshName(environment), { name: 'gpu', resourceClaimName: 'briefly' }, 'n1'),
  },
  async problems(environment) {
    const [slice] = await all(environment, resourceSlices);
    const living = (await livingPods(environment)).map(({ metadata }) => metadata.name);
    if (!slice) return differences({ living: living.length }, { living: (await all(environment, pods)).length });
    const isTainted = (slice.spec.devices?.[0]?.taints ?? []).length > 0;
    return differences(
      { living: isTainted ? living : living.filter((name) => name === 'always') },
      { living: ['always'] },
    );
  },
};

const groups: Subject = {
  name: 'a deleted PodGroup stays exactly as long as it has unfinished pods',
  controllers: ['podgroup-protection-controller'],
  nodes: 0,
  async arrange(environment) {
    for (const name of ['a', 'b', 'c']) {
      const metadata = { ...at, name, finalizers: ['scheduling.k8s.io/podgroup-protection'] };
      await create(environment, podGroups, { metadata, spec: { schedulingPolicy: { basic: {} } } });
      const spec = { ...template.spec, schedulingGroup: { podGroupName: name } };
      for (const index of [0, 1]) await create(environment, pods, { metadata: { ...at, name: name + index }, spec });
    }
    for (const name of ['a', 'b']) await environment.client.resource(podGroups).delete({ ...at, name });
  },
  edits: {
    async 'end a pod'(environment, dice) {
      const pod = pick(await livingPods(environment), dice);
      if (pod && dice % 3 === 0) await environment.client.resource(pods).delete(pod.metadata);
      else if (pod) await finishPod(environment.client, pod.metadata.name);
    },
  },
  async problems(environment) {
    const used = (await livingPods(environment)).map(({ spec }) => spec.schedulingGroup?.podGroupName);
    return differences(
      { groups: namesOf(await all(environment, podGroups)) },
      { groups: [...new Set([...used, 'c'])] },
    );
  },
};

export const deviceSubjects: readonly Subject[] = [claims, taints, groups];
