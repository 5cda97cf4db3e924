/**
 * Plays random histories of gangs and single pods with devices, while writes fail, lose their answers, and the leader
 * changes. No device may ever have two owners, and in the end no gang may be partly bound and no pod may wait although it fits.
 */
import { type Pod, podGroups, pods, resourceClaims } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { seededRandomness } from '@flotilla/base';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { defaultConfiguration } from '@flotilla/scheduler';
import t, { type Test } from 'tap';
import { cluster } from './support/cluster.ts';
import { create, gang, gpuClass, gpus, inGroup, slice, withGpus } from './support/devices.ts';
import { node } from './support/objects.ts';

const nodeNames = ['a', 'b', 'c', 'd'];
const gpusPerNode = 4;
const groupOf = ({ spec, metadata }: Pod): string => spec.schedulingGroup?.podGroupName ?? metadata.name;

async function play(t: Test, historySeed: number): Promise<void> {
  const { client, server, run, stop, start } = await cluster(t);
  const randomness = seededRandomness(historySeed);
  const below = (count: number): number => Math.floor(randomness.next() * count);
  await create(
    client,
    gpuClass(),
    nodeNames.map((name) => [node(name), slice(name, gpus(gpusPerNode))]),
  );
  const listPods = async () => (await client.resource(pods).list()).items;
  const listClaims = async () => (await client.resource(resourceClaims).list()).items;
  const sizes = new Map<string, { readonly pods: number; readonly gpus: number }>();
  const problems = new Set<string>();

  let failureRate = 0;
  let isOwnCall = true;
  const fail = ({ verb, ref }: { verb: string; ref: { resource: string } }): void => {
    const isWrite =
      ['create', 'update', 'patch', 'delete'].includes(verb) && /^(pod|resourceclaims)/.test(ref.resource);
    if (!isOwnCall && isWrite && randomness.next() < failureRate) throw new Error('connection reset');
  };
  server.intercept = fail;
  server.interceptAnswer = fail;

  /** Lets time pass, checks the devices, and does the work of the kubelets and of the claim controller. */
  const tick = async (): Promise<void> => {
    isOwnCall = false;
    await run(100);
    isOwnCall = true;
    const [all, claims] = [await listPods(), await listClaims()];
    const owned = claims
      .flatMap(({ status }) => status?.allocation?.devices?.results ?? [])
      .map(({ pool, device }) => `${pool}/${device}`);
    if (new Set(owned).size < owned.length) problems.add('a device has two owners');
    for (const { metadata, spec } of all.filter((pod) => pod.spec.nodeName)) {
      const results =
        claims.find((claim) => claim.metadata.name === metadata.name)?.status?.allocation?.devices?.results ?? [];
      if (results[0]?.pool !== spec.nodeName) problems.add(`${metadata.name} is bound without its devices`);
    }
    for (const { metadata } of all.filter((pod) => pod.metadata.deletionTimestamp))
      await unlessNotFound(client.resource(pods).delete(metadata, { gracePeriodSeconds: 0 }));
    for (const claim of claims) {
      const isOrphan = claim.status?.allocation && !all.some(({ metadata }) => metadata.name === claim.metadata.name);
      if (isOrphan)
        await client
          .resource(resourceClaims)
          .updateStatus({ ...claim, metadata: { ...claim.metadata, resourceVersion: undefined }, status: {} });
    }
  };

  for (let step = 0; step < 25; step++) {
    const [name, size, priority] = [`g${step}`, { pods: 1 + below(4), gpus: 1 + below(3) }, below(3)];
    const action = below(10);
    if (action < 6) {
      sizes.set(name, size);
      const draft = { priority, ...(size.pods > 1 && inGroup(name)) };
      if (size.pods > 1) await create(client, gang(name, size.pods, { priority, disruptionMode: { all: {} } }));
      await create(
        client,
        Array.from({ length: size.pods }, (_, i) => withGpus(size.pods > 1 ? `${name}-${i}` : name, size.gpus, draft)),
      );
    } else if (action < 8) {
      const all = await listPods();
      const ended = all[below(all.length)];
      for (const pod of all)
        if (ended && groupOf(pod) === groupOf(ended))
          await unlessNotFound(client.resource(pods).delete(pod.metadata, { gracePeriodSeconds: 0 }));
    } else {
      await stop();
      await start(defaultConfiguration);
    }
    failureRate = [0, 0.1, 0.4][below(3)] ?? 0;
    for (let ticks = below(4); ticks > 0; ticks--) await tick();
  }
  failureRate = 0;
  for (let ticks = 0; ticks < 150; ticks++) await (ticks % 10 === 0 ? tick() : run(100));

  const all = await listPods();
  const free = nodeNames.map((name) =>
    all
      .filter(({ spec }) => spec.nodeName === name)
      .reduce((left, pod) => left - (sizes.get(groupOf(pod))?.gpus ?? 0), gpusPerNode),
  );
  for (const [name, size] of sizes) {
    const members = all.filter((pod) => groupOf(pod) === name);
    const bound = members.filter(({ spec }) => spec.nodeName).length;
    if (bound > 0 && bound < size.pods) problems.add(`${name} has ${bound} of ${size.pods} pods bound`);
    const room = free.reduce((sum, left) => sum + Math.floor(left / size.gpus), 0);
    if (bound === 0 && members.length === size.pods && room >= size.pods)
      problems.add(`${name} waits although it fits`);
  }
  for (const { metadata, status } of await listClaims()) {
    if (status?.allocation && !all.some((pod) => pod.metadata.name === metadata.name && pod.spec.nodeName))
      problems.add(`${metadata.name} keeps devices while it waits`);
  }
  for (const { metadata, status } of (await client.resource(podGroups).list()).items) {
    const hasPods = all.some((pod) => groupOf(pod) === metadata.name);
    if (hasPods && status?.conditions?.some(({ reason }) => reason === 'Binding'))
      problems.add(`${metadata.name} keeps its decision`);
  }
  t.same([...problems], [], 'no rule is broken', {
    pods: all.map(({ metadata, spec, status }) =>
      [metadata.name, spec.priority, spec.nodeName, status?.nominatedNodeName, status?.conditions?.[0]?.message].join(
        ' ',
      ),
    ),
  });
}

for (let i = 0; i < Number(process.env['HISTORIES'] ?? sized({ small: 5, full: 200 })); i++) {
  t.test(`gangs and devices stay consistent in random history ${seed + i}`, (t) => play(t, seed + i));
}
