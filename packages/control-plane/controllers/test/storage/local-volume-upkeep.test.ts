/**
 * Tests how the local volume provisioner maintains volumes in use. It records which nodes have a volume's directory,
 * removes expired holds (locks on a volume), and reschedules the pods of moved volumes.
 */
import {
  type PersistentVolume,
  claimMetadataAnnotation,
  createdVolumesAnnotation,
  directoriesAnnotation,
  holdAnnotation,
  holdTimeoutMs,
  localProvisioner,
  movedFromAnnotation,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  placeOnNode,
  pods,
  provisionedByAnnotation,
  removedVolumesAnnotation,
  sharedVolumeLabel,
} from '@flotilla/api';
import { patchStatus } from '@flotilla/api-client/test/support/objects';
import t, { type Test } from 'tap';
import { startCluster } from '../support/cluster.ts';

const annotating = (annotations: object) =>
  ({ type: 'application/merge-patch+json', body: { metadata: { annotations } } }) as const;

/**
 * Starts a cluster with the nodes `n1` and `n2`, and the local volume `pv`, whose directory is `pv_data` on the node
 * `home`.
 */
async function environment(t: Test, home: string, annotations: Readonly<Record<string, string>>) {
  const cluster = await startCluster();
  t.teardown(() => cluster.close());
  const { client, run } = cluster;
  for (const name of ['n1', 'n2'])
    await client.resource(nodes).patch({ name }, annotating({ [removedVolumesAnnotation]: '' }));
  const { labels, nodeAffinity } = placeOnNode(home);
  const volumes = client.resource(persistentVolumes);
  await volumes.create({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: 'pv', labels, annotations: { [provisionedByAnnotation]: localProvisioner, ...annotations } },
    spec: { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, local: { path: '/v/pv_data' }, nodeAffinity },
  });
  await cluster.startControllers({ localVolumes: 'nodes', controllers: ['local-volume-provisioner'] });
  await run(1_000);
  return {
    client,
    run,
    volumes,
    annotation: async (key: string) => (await volumes.get({ name: 'pv' })).metadata.annotations?.[key],
    async reportCreated(name: string) {
      await client.resource(nodes).patch({ name }, annotating({ [createdVolumesAnnotation]: 'pv_data' }));
      await run(1_000);
    },
  };
}

void t.test(
  "the provisioner records a local volume's directory only when the volume's own node reports having created it",
  async (t) => {
    const { annotation, reportCreated } = await environment(t, 'n1', { [directoriesAnnotation]: '{}' });
    await reportCreated('n2');
    t.equal(await annotation(directoriesAnnotation), '{}');
    await reportCreated('n1');
    t.equal(await annotation(directoriesAnnotation), '{"n1":"pv_data"}');
  },
);

void t.test(
  'the annotation that locks a local volume against use by pods is kept while it is renewed, and removed when it times out',
  async (t) => {
    const { annotation, run, volumes } = await environment(t, 'n1', { [holdAnnotation]: 'first' });
    await run(holdTimeoutMs - 5_000, 1_000);
    await volumes.patch({ name: 'pv' }, annotating({ [holdAnnotation]: 'renewed' }));
    await run(holdTimeoutMs - 5_000, 1_000);
    t.equal(await annotation(holdAnnotation), 'renewed');
    await run(10_000, 1_000);
    t.equal(await annotation(holdAnnotation), undefined);
  },
);

void t.test(
  "the annotation that locks a volume against use by pods is removed on timeout from a PersistentVolume that shares another volume's directory",
  async (t) => {
    const { run, volumes } = await environment(t, 'n1', {});
    await volumes.create({
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'link', labels: { [sharedVolumeLabel]: 'pv' }, annotations: { [holdAnnotation]: 'first' } },
      spec: { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path: '/v/pv_data' } },
    });
    await run(holdTimeoutMs + 5_000, 1_000);
    t.equal((await volumes.get({ name: 'link' })).metadata.annotations?.[holdAnnotation], undefined);
  },
);

void t.test(
  "a local PersistentVolume's node affinity can be changed only if its path also changes to a new directory of the same volume",
  async (t) => {
    const { volumes } = await environment(t, 'n1', {});
    const move = async (path: string): Promise<PersistentVolume> => {
      const volume = await volumes.get({ name: 'pv' });
      return volumes.update({
        ...volume,
        spec: { ...volume.spec, local: { path }, nodeAffinity: placeOnNode('n2').nodeAffinity },
      });
    };
    for (const path of ['/v/pv_data', '/v/other_data', '/etc/pv_next']) await t.rejects(move(path), /immutable/, path);
    await t.resolves(move('/v/pv_next'));
  },
);

void t.test(
  'after a local volume moves to another node, a pod that uses it on the old node is deleted only if a controller owns the pod',
  async (t) => {
    const { client, run, volumes } = await environment(t, 'n2', { [movedFromAnnotation]: 'n1' });
    const namespace = 'default';
    const claim = await client.resource(persistentVolumeClaims).create({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { namespace, name: 'data' },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, volumeName: 'pv' },
    });
    const claimRef = { namespace, name: 'data', uid: claim.metadata.uid };
    await volumes.patch({ name: 'pv' }, { type: 'application/merge-patch+json', body: { spec: { claimRef } } });
    const owner = { apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'owner', controller: true };
    for (const [name, nodeName, ownerReferences] of [
      ['bare', 'n1', []],
      ['home', 'n2', [owner]],
      ['stray', 'n1', [owner]],
    ] as const) {
      await client.resource(pods).create({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { namespace, name, ownerReferences },
        spec: {
          nodeName,
          containers: [{ name: 'db', image: 'db' }],
          volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
        },
      });
    }
    await run(2_000);
    const left = (await client.resource(pods).list()).items.filter(
      ({ metadata }) => metadata.deletionTimestamp === undefined,
    );
    t.same(
      left.map(({ metadata }) => metadata.name),
      ['bare', 'home'],
    );
  },
);

void t.test(
  "a volume follows its claim's labels and keeps them for the trash, but not foreign annotations",
  async (t) => {
    const { client, run, volumes, annotation } = await environment(t, 'n1', {});
    const [claims, name] = [client.resource(persistentVolumeClaims), { namespace: 'default', name: 'data' }];
    const { metadata } = await claims.create({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { ...name, labels: { app: 'db' } },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, volumeName: 'pv' },
    });
    const claimRef = { ...name, uid: metadata.uid };
    await volumes.patch({ name: 'pv' }, { type: 'application/merge-patch+json', body: { spec: { claimRef } } });
    await run(1_000);
    await claims.patch(name, annotating({ 'meta.helm.sh/release-name': 'shop', token: 'secret' }));
    await run(1_000);
    await claims.delete(name);
    await run(1_000);
    t.equal(
      await annotation(claimMetadataAnnotation),
      '{"labels":{"app":"db"},"annotations":{"meta.helm.sh/release-name":"shop"}}',
    );
  },
);

void t.test(
  'a volume is retained while another namespace shares it, and if it loses its claim meanwhile',
  async (t) => {
    const { client, run, volumes } = await environment(t, 'n1', {});
    const change = async (body: object) => {
      await volumes.patch({ name: 'pv' }, { type: 'application/merge-patch+json', body });
      await run(1_000);
    };
    const policyWhen = async (isShared: boolean) => {
      const metadata = { name: 'link', labels: { [sharedVolumeLabel]: 'pv' } };
      const spec = { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path: '/v/pv_data' } };
      await (isShared
        ? volumes.create({ apiVersion: 'v1', kind: 'PersistentVolume', metadata, spec })
        : volumes.delete(metadata));
      await run(1_000);
      return (await volumes.get({ name: 'pv' })).spec.persistentVolumeReclaimPolicy;
    };
    await patchStatus(client, persistentVolumes, { name: 'pv' }, { phase: 'Bound' });
    await change({ spec: { persistentVolumeReclaimPolicy: 'Delete' } });
    t.strictSame(
      [await policyWhen(true), await policyWhen(false), await policyWhen(true)],
      ['Retain', 'Delete', 'Retain'],
    );
    await patchStatus(client, persistentVolumes, { name: 'pv' }, { phase: 'Released' });
    t.equal(await policyWhen(false), 'Retain');
  },
);
