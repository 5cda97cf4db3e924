/**
 * These tests check how `compose up` and `compose down` share volumes and networks between projects, and that tenant
 * namespaces are excluded from this sharing.
 */
import t from 'tap';
import {
  claimMetadataAnnotation,
  findNetworkMembers,
  forbidden,
  listDockerNetworks,
  localProvisioner,
  namespaces,
  persistentVolumeClaims,
  persistentVolumes,
  provisionedByAnnotation,
  serviceCidrs,
  sharedReclaimPolicyAnnotation,
} from '@flotilla/api';
import { stackServices } from '@flotilla/compose';
import {
  applyProject,
  createNamedVolume,
  listVolumes,
  releaseSharedResources,
  translate,
} from '@flotilla/compose/project';
import { createHurriedClock, createServer } from '../../support/memory-cluster.ts';
import { load, web } from '../../support/projects.ts';

const withVolume = (keys: string): string => `${web('volumes: ["data:/a"]')}\nvolumes: {data: {${keys}}}`;

function openCluster() {
  const server = createServer();
  const api = server.client();
  const claims = api.resource(persistentVolumeClaims);
  return {
    server,
    api,
    /** Runs `compose up` for a project with this name and compose file, and returns the warnings. */
    async up(name: string, text: string): Promise<readonly string[]> {
      const { project } = load(text, { flags: { name } });
      const warnings: string[] = [];
      const options = {
        project,
        imageIds: new Map<string, string>(),
        recreates: true,
        forced: [],
        renewsVolumes: false,
      };
      await applyProject({ api, namespace: name }, translate(project, { sharesFiles: true }), {
        ...options,
        clock: createHurriedClock(),
        warn: (line) => warnings.push(line),
      });
      return warnings;
    },
    async down(namespace: string): Promise<void> {
      await api.resource(stackServices).delete({ namespace, name: 'web' });
      await releaseSharedResources({ api, namespace });
    },
    /** Binds a claim to a new PersistentVolume, as the local volume provisioner would. */
    async bind(namespace: string, name: string): Promise<void> {
      const claim = await claims.get({ namespace, name });
      await api.resource(persistentVolumes).create({
        apiVersion: 'v1',
        kind: 'PersistentVolume',
        metadata: { name: 'pv', annotations: { [provisionedByAnnotation]: localProvisioner } },
        spec: { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path: '/volumes/pv_a' } },
      });
      await claims.update({ ...claim, spec: { ...claim.spec, volumeName: 'pv' } });
    },
    listClaims: async () => (await claims.list()).items.map(({ metadata }) => `${metadata.namespace}/${metadata.name}`),
    listPaths: async () => (await api.resource(persistentVolumes).list()).items.map(({ spec }) => spec.hostPath?.path),
  };
}

await t.test(
  "a Compose project that uses another project's volume gets its own PersistentVolume for the directory, and its compose down keeps the original volume",
  async (t) => {
    for (const [first, claim, second] of [
      ['name: both', 'both', 'name: both'],
      ['', 'data', 'external: true, name: one_data'],
    ] as const) {
      const cluster = openCluster();
      await cluster.up('one', withVolume(first));
      await t.rejects(cluster.up('two', withVolume(second)), /which no pod has used yet/);
      await cluster.bind('one', claim);
      t.strictSame(await cluster.up('two', withVolume(second)), []);
      t.strictSame(await cluster.listPaths(), ['/volumes/pv_a', '/volumes/pv_a'], second);
      t.hasStrict(await listVolumes({ api: cluster.api, namespace: 'one' }), [{ claim, sharedWith: ['two'] }]);
      await cluster.down('two');
      t.strictSame([await cluster.listClaims(), await cluster.listPaths()], [[`one/${claim}`], ['/volumes/pv_a']]);
    }
  },
);

await t.test(
  "compose up does not mount another project's volume in place of a private one of the same key",
  async (t) => {
    const cluster = openCluster();
    await cluster.up('prod', withVolume('name: data'));
    await cluster.bind('prod', 'data');
    const both = `${web('volumes: ["data:/new", "old:/old:ro"]')}\nvolumes: {data: {}, old: {external: true, name: data}}`;
    await t.rejects(cluster.up('dev', both), /the volumes dev_data and data would share the claim data/);
    await cluster.up('dev', withVolume('external: true'));
    await t.rejects(
      cluster.up('dev', withVolume('')),
      /the volume dev_data needs the claim data, which holds the volume data/,
    );
    await cluster.down('dev');
    t.strictSame(await cluster.up('dev', withVolume('')), []);
  },
);

await t.test(
  "compose up does not resolve an external volume to a claim in a tenant's namespace, or to another project's private volume",
  async (t) => {
    const cluster = openCluster();
    const labels = { 'pod-security.kubernetes.io/enforce': 'baseline' };
    await cluster.api
      .resource(namespaces)
      .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'team', labels } });
    await createNamedVolume({ api: cluster.api, namespace: 'team' }, 'data');
    await cluster.up('one', withVolume(''));
    await t.rejects(cluster.up('two', withVolume('external: true')), /run `flotilla volume create data -n two`/);
  },
);

await t.test(
  "compose up never shares a claim that Compose did not create, even if it has the volume's name",
  async (t) => {
    const cluster = openCluster();
    await cluster.up('default', web());
    await cluster.api.resource(persistentVolumeClaims).create({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { namespace: 'default', name: 'data' },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    });
    await cluster.bind('default', 'data');
    await cluster.up('one', withVolume('name: data'));
    t.strictSame(await cluster.listPaths(), ['/volumes/pv_a'], 'the project gets no link to its directory');
  },
);

await t.test("Compose projects with network_mode bridge do not resolve each other's service names", async (t) => {
  const cluster = openCluster();
  await cluster.up('one', web('network_mode: bridge'));
  t.strictSame(listDockerNetworks(await cluster.api.resource(namespaces).get({ name: 'one' })), []);
});

await t.test(
  'a volume created with `flotilla volume create` moves to the namespace of the first project that uses it',
  async (t) => {
    const cluster = openCluster();
    await cluster.up('one', web());
    await createNamedVolume({ api: cluster.api, namespace: 'one' }, 'data');
    await cluster.up('two', withVolume('external: true'));
    t.strictSame(await cluster.listClaims(), ['two/data']);
    t.hasStrict(await createNamedVolume({ api: cluster.api, namespace: 'one' }, 'data'), { isNew: false });
  },
);

await t.test('two Compose projects share a network if their networks have the same Docker name', async (t) => {
  const cluster = openCluster();
  const onOuter = (name: string) => `${web('networks: [outer]')}\nnetworks: {outer: {external: true, name: ${name}}}`;
  await cluster.up('one', `${web()}\nnetworks: {default: {internal: true}}`);
  t.strictSame(await cluster.up('two', onOuter('one_default')), []);
  t.strictSame(await cluster.up('three', onOuter('typo')), ['no other project is on the external network typo yet']);
  const { items } = await cluster.api.resource(namespaces).list();
  const membersOf = (name: string, network: string) =>
    findNetworkMembers(
      items.find(({ metadata }) => metadata.name === name),
      network,
      (shared) => items.filter((one) => listDockerNetworks(one).includes(shared)),
    );
  t.strictSame(membersOf('two', 'outer'), [{ namespace: 'one', network: 'default', isInternal: true }]);
  t.strictSame(membersOf('three', 'outer'), []);

  cluster.server.intercept = ({ verb, ref }) =>
    verb === 'patch' && ref.resource === 'namespaces'
      ? Promise.reject(forbidden({ group: '', resource: 'namespaces' }, 'team', 'no'))
      : undefined;
  await t.rejects(cluster.up('team', onOuter('one_default')), /can't join the external network one_default/);
  t.strictSame((await cluster.api.resource(stackServices).list({ namespace: 'team' })).items, []);
  const named = `${web()}\nnetworks: {default: {name: own}}`;
  t.match(await cluster.up('team', named), [/connects only this project's services/]);
});

await t.test(
  'a subnet with fixed addresses becomes a ServiceCIDR that no other project can use until compose down removes it',
  async (t) => {
    const cluster = openCluster();
    const text = `${web('networks: {default: {ipv4_address: 172.22.1.9}}')}
networks: {default: {enable_ipv6: true, ipam: {config: [{subnet: 172.22.1.0/24}]}}}`;
    t.match(await cluster.up('one', text), [/has IPv6 only in a cluster whose config sets dualStack/]);
    await t.rejects(cluster.up('two', text), /172.22.1.0\/24 of network two_default overlaps/);
    await cluster.down('one');
    await cluster.up('two', text);
    t.match((await cluster.api.resource(serviceCidrs).list()).items, [{ metadata: { name: /^network-two-/ } }]);
  },
);

await t.test(
  "compose down removes the network labels from a project's Namespace, except those of an internal network that another project still uses",
  async (t) => {
    const cluster = openCluster();
    const labelsOf = async (name: string) =>
      Object.keys((await cluster.api.resource(namespaces).get({ name })).metadata.labels ?? {}).filter((key) =>
        key.includes('network.'),
      );
    await cluster.up('one', `${web('networks: [front, back]')}\nnetworks: {front: , back: {internal: true}}`);
    await cluster.up('two', `${web('networks: [outer]')}\nnetworks: {outer: {external: true, name: one_back}}`);
    await releaseSharedResources({ api: cluster.api, namespace: 'two' });
    t.strictSame(await labelsOf('two'), ['network.flotilla.dev/outer'], 'a service is still on it');
    await cluster.down('one');
    t.strictSame((await labelsOf('one')).sort(), ['internal.network.flotilla.dev/back', 'network.flotilla.dev/back']);
    await cluster.down('two');
    t.strictSame(await labelsOf('two'), []);
  },
);

await t.test(
  'compose up rejects a fixed address on an external network unless some project has declared a subnet that contains it',
  async (t) => {
    const cluster = openCluster();
    const at = (address: string, network: string): string =>
      `${web(`networks: {lan: {ipv4_address: ${address}}}`)}\nnetworks: {lan: {${network}}}`;
    const listSubnets = async () =>
      (await cluster.api.resource(serviceCidrs).list()).items.flatMap(({ spec }) => spec.cidrs);
    const unknown = /192.168.1.50 lies in no known subnet of the external network lan/;
    await t.rejects(cluster.up('one', at('192.168.1.50', 'external: true')), unknown);
    t.strictSame(await listSubnets(), [], 'no address of the LAN is hidden');
    await cluster.up('two', at('172.22.1.9', 'name: lan, ipam: {config: [{subnet: 172.22.0.0/16}]}'));
    await t.rejects(cluster.up('one', at('192.168.1.50', 'external: true')), unknown);
    await cluster.up('one', at('172.22.2.9', 'external: true'));
    await cluster.down('two');
    t.strictSame(await listSubnets(), ['172.22.0.0/16'], 'the subnet stays while a project has an address in it');
  },
);

await t.test('compose up takes over a shared volume whose owner was deleted, instead of starting empty', async (t) => {
  const { api, up } = openCluster();
  const claimMetadata = { annotations: { 'compose.flotilla.dev/volume-name': 'both' } };
  const annotations = {
    [sharedReclaimPolicyAnnotation]: 'Delete',
    [claimMetadataAnnotation]: JSON.stringify(claimMetadata),
  };
  await api.resource(persistentVolumes).create({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: 'pv', annotations },
    spec: {
      accessModes: ['ReadWriteOnce'],
      capacity: { storage: '1Gi' },
      hostPath: { path: '/volumes/pv_a' },
      claimRef: { namespace: 'one', name: 'both', uid: 'gone' },
    },
  });
  const volumeOf = async (namespace: string, name: string) => {
    await up(namespace, withVolume(`name: ${name}`));
    return (await api.resource(persistentVolumeClaims).get({ namespace, name })).spec.volumeName;
  };
  t.strictSame([await volumeOf('three', 'other'), await volumeOf('two', 'both')], [undefined, 'pv']);
  t.strictSame((await api.resource(persistentVolumes).get({ name: 'pv' })).spec.claimRef, {
    namespace: 'two',
    name: 'both',
  });
});
