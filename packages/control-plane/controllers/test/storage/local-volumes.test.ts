/** Tests the built-in local volume provisioner with real directories on one machine. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, realpathSync, statSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import {
  type PersistentVolumeClaim,
  type StorageClass,
  events,
  localProvisioner,
  persistentVolumeClaims,
  persistentVolumes,
  selectedNodeAnnotation,
  storageClasses,
} from '@flotilla/api';
import t, { type Test } from 'tap';
import { startCluster } from '../support/cluster.ts';

const at = { namespace: 'default', name: 'data' };

async function environment(t: Test, classes: Readonly<Record<string, Partial<StorageClass>>>) {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'volumes-')));
  const cluster = await startCluster();
  t.teardown(async () => {
    await cluster.close();
    await rm(directory, { recursive: true });
  });
  const { client, run } = cluster;
  const remove = (path: string): Promise<void> => rm(path, { recursive: true, force: true });
  await cluster.startControllers({ localVolumes: { directory, remove } });
  for (const [name, rest] of Object.entries(classes)) {
    const { apiVersion, kind } = storageClasses;
    await client
      .resource(storageClasses)
      .create({ apiVersion, kind, metadata: { name }, provisioner: localProvisioner, ...rest });
  }
  return {
    ...cluster,
    directory,
    async claim(storageClassName: string, more: Partial<PersistentVolumeClaim['spec']> = {}) {
      const { apiVersion, kind } = persistentVolumeClaims;
      const resources = { requests: { storage: '1Gi' } };
      const spec = { accessModes: ['ReadWriteOnce'], resources, storageClassName, ...more };
      await client.resource(persistentVolumeClaims).create({ apiVersion, kind, metadata: at, spec });
    },
    /**
     * Advances the manual clock until the condition is true. It must poll, because disk operations run in real time.
     */
    async until(isSo: () => Promise<boolean>) {
      while (!(await isSo())) {
        await run(500);
        await setImmediate();
      }
    },
    bound: () => client.resource(persistentVolumeClaims).get(at),
    volumes: async () => (await client.resource(persistentVolumes).list()).items,
  };
}

t.test(
  'the local provisioner creates a volume once its PVC has a selected node, and later expands and deletes the volume along with the PVC',
  async (t) => {
    const { client, run, until, claim, bound, volumes, directory } = await environment(t, {
      standard: { volumeBindingMode: 'WaitForFirstConsumer', allowVolumeExpansion: true },
    });
    await claim('standard');
    await run(2_000);
    t.strictSame(await volumes(), [], 'nobody needs it yet');
    const merge = (body: object) =>
      client.resource(persistentVolumeClaims).patch(at, { type: 'application/merge-patch+json', body });
    await merge({ metadata: { annotations: { [selectedNodeAnnotation]: 'n1' } } });
    await until(async () => (await bound()).status?.phase === 'Bound');
    t.match((await bound()).status?.capacity, { storage: '1Gi' });
    const [volume] = await volumes();
    const path = volume?.spec.hostPath?.path ?? '';
    t.equal(statSync(path).mode & 0o777, 0o777, 'containers of any user write into it');
    writeFileSync(join(path, 'file'), 'data');

    await merge({ spec: { resources: { requests: { storage: '2Gi' } } } });
    await run(2_000);
    t.match((await bound()).status?.capacity, { storage: '2Gi' });
    t.match((await volumes())[0]?.spec.capacity, { storage: '2Gi' });

    await client.resource(persistentVolumeClaims).delete(at);
    await until(async () => (await volumes()).length === 0);
    t.strictSame(readdirSync(directory), []);
  },
);

t.test(
  "with the Retain policy, a local volume's directory is kept even when its PersistentVolume is deleted",
  async (t) => {
    const { client, until, claim, bound, volumes } = await environment(t, { kept: { reclaimPolicy: 'Retain' } });
    await claim('kept');
    await until(async () => (await bound()).status?.phase === 'Bound');
    const [volume] = await volumes();
    await client.resource(persistentVolumeClaims).delete(at);
    await until(async () => (await volumes())[0]?.status?.phase === 'Released');
    await client.resource(persistentVolumes).delete({ name: volume?.metadata.name ?? '' });
    await until(async () => (await volumes()).length === 0);
    t.ok(existsSync(volume?.spec.hostPath?.path ?? ''));
  },
);

t.test('the local provisioner does not try again to create a volume that already exists', async (t) => {
  const { client, server, until, claim, bound } = await environment(t, { standard: {} });
  let creations = 0;
  server.intercept = async ({ verb, ref }) => {
    if (verb !== 'create' || ref.resource !== persistentVolumes.plural || ++creations > 1) return;
    // A change of the claim during provisioning queues the claim again, while it is still unbound.
    const body = { metadata: { labels: { changed: 'true' } } };
    await client.resource(persistentVolumeClaims).patch(at, { type: 'application/merge-patch+json', body });
    await setImmediate();
  };
  await claim('standard');
  await until(async () => (await bound()).status?.phase === 'Bound');
  // If the provisioner wrongly tried to create the volume a second time, that attempt would still be running. To wait
  // for it, recreate the claim and wait until it is bound. The provisioner handles claims with the same name one after
  // the other.
  await client.resource(persistentVolumeClaims).delete(at);
  await until(async () => (await client.resource(persistentVolumeClaims).list()).items.length === 0);
  await claim('standard');
  await until(async () => (await bound()).status?.phase === 'Bound');
  t.equal(creations, 2, 'one creation for each of the two claims');
});

t.test(
  'the local provisioner never removes a path that is not a volume directory, even if a forged PersistentVolume names it',
  async (t) => {
    const { client, until, claim, bound, volumes, directory } = await environment(t, { standard: {} });
    await claim('standard');
    await until(async () => (await bound()).status?.phase === 'Bound');
    const [volume] = await volumes();
    const other = join(directory, 'deeper', 'data');
    mkdirSync(other, { recursive: true });
    const { annotations } = volume?.metadata ?? {};
    const { claimRef, hostPath: _, ...spec } = volume?.spec ?? {};
    await client.resource(persistentVolumes).create({
      apiVersion: persistentVolumes.apiVersion,
      kind: persistentVolumes.kind,
      metadata: { name: 'forged', annotations },
      spec: { ...spec, hostPath: { path: other }, claimRef: { ...claimRef, name: 'gone', uid: 'gone' } },
    });
    await until(async () => (await volumes()).every(({ metadata }) => metadata.name !== 'forged'));
    t.ok(existsSync(other));
  },
);

t.test('the local provisioner rejects a PVC for a block volume with a ProvisioningFailed Event', async (t) => {
  const { client, until, claim, volumes } = await environment(t, { standard: {} });
  await claim('standard', { volumeMode: 'Block' });
  const rejection = async () =>
    (await client.resource(events).list()).items.find(({ reason }) => reason === 'ProvisioningFailed');
  await until(async () => (await rejection()) !== undefined);
  t.match((await rejection())?.message, /not block devices/);
  t.strictSame(await volumes(), []);
});
