/**
 * Tests the Endpoints and EndpointSlice controllers on edge cases, such as Services without usable pods, and the
 * trigger time annotation.
 */
import { type EndpointSlice, type Pod, type Service, endpointSlices, endpoints, pods, services } from '@flotilla/api';
import t, { type Test } from 'tap';
import { clusterWith } from './support/cluster.ts';

const web = { namespace: 'default', name: 'web' };
const labels = { app: 'web' };

async function withService(t: Test, spec: Partial<Service['spec']>) {
  const { client, clock } = await clusterWith(t, ['endpoints-controller', 'endpointslice-controller']);
  const whole = { selector: labels, ports: [{ port: 80 }], ...spec };
  await client.resource(services).create({ apiVersion: 'v1', kind: 'Service', metadata: web, spec: whole });
  await clock.advance(100);
  return {
    async addPod(readySince = '2026-01-01T00:00:07Z'): Promise<void> {
      const containers = [{ name: 'web', image: 'web' }];
      const pod: Pod = { apiVersion: 'v1', kind: 'Pod', metadata: { ...web, labels }, spec: { containers } };
      const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: readySince }];
      const status = { podIP: '10.0.0.1', podIPs: [{ ip: '10.0.0.1' }], conditions };
      await client.resource(pods).updateStatus({ ...(await client.resource(pods).create(pod)), status });
      await clock.advance(100);
    },
    async removeSelector(): Promise<void> {
      const service = await client.resource(services).get(web);
      await client.resource(services).update({ ...service, spec: { ...service.spec, selector: {} } });
      await clock.advance(100);
    },
    advance: (ms: number) => clock.advance(ms),
    async removePod(): Promise<void> {
      await client.resource(pods).delete(web);
      await clock.advance(100);
    },
    slices: async (): Promise<readonly EndpointSlice[]> => (await client.resource(endpointSlices).list()).items,
    subsets: async () => (await client.resource(endpoints).list()).items.map(({ subsets = [] }) => subsets.length),
  };
}

t.test(
  'a Service without pods has an empty placeholder EndpointSlice, which is reused for its first pod',
  async (t) => {
    const { addPod, removePod, slices } = await withService(t, {});
    const sizes = async () => (await slices()).map(({ metadata, endpoints }) => [metadata.uid, endpoints.length]);
    const [placeholder] = await slices();
    t.equal(placeholder?.metadata.generateName, 'web-');
    await addPod();
    t.same(await sizes(), [[placeholder?.metadata.uid, 1]]);
    await removePod();
    t.same(await sizes(), [[placeholder?.metadata.uid, 0]]);
  },
);

t.test(
  "an EndpointSlice's trigger time annotation holds the time of the change that caused its last write",
  async (t) => {
    const { addPod, removePod, slices } = await withService(t, {});
    const trigger = async () =>
      (await slices())[0]?.metadata.annotations?.['endpoints.kubernetes.io/last-change-trigger-time'];
    t.equal(await trigger(), '2026-01-01T00:00:00Z', 'the creation of the Service');
    await addPod('2026-01-01T00:00:07Z');
    t.equal(await trigger(), '2026-01-01T00:00:07Z');
    await removePod();
    t.equal(await trigger(), undefined);
  },
);

t.test("the Endpoints controller omits a pod that does not define the Service's named target port", async (t) => {
  const { addPod, subsets } = await withService(t, { ports: [{ port: 80, targetPort: 'http' }] });
  await addPod();
  t.same(await subsets(), [0]);
});

t.test('the Endpoints controller lists the pods of a headless Service that has no ports', async (t) => {
  const { addPod, subsets } = await withService(t, { clusterIP: 'None', ports: [] });
  await addPod();
  t.same(await subsets(), [1]);
});

t.test('an ExternalName Service gets no Endpoints or EndpointSlices, even if it has a selector', async (t) => {
  const { addPod, slices, subsets } = await withService(t, { type: 'ExternalName', externalName: 'example.com' });
  await addPod();
  t.same([await slices(), await subsets()], [[], []]);
});

t.test(
  "after a Service's selector is removed, its existing endpoints are kept until their pods are gone",
  async (t) => {
    const { addPod, advance, removePod, removeSelector, slices, subsets } = await withService(t, {});
    const sizes = async () => [(await slices()).map(({ endpoints }) => endpoints.length), await subsets()];
    await addPod();
    await removeSelector();
    await advance(2000);
    t.same(await sizes(), [[1], [1]]);
    await removePod();
    await advance(2000);
    t.same(await sizes(), [[0], [0]]);
  },
);
