/** Invariants of PersistentVolumes and PersistentVolumeClaims, for the randomized history tests. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  isTerminating,
  localProvisioner,
  persistentVolumeClaims,
  persistentVolumes,
  storageClasses,
  volumeAttributesClasses,
} from '@flotilla/api';
import { all, create, deleteOne, differences, ignoringGone, merge, namesOf, pick } from './edits.ts';
import type { Subject } from './history.ts';
import type { Environment } from './environment.ts';

const binding: Subject = {
  name: 'PersistentVolumeClaims and PersistentVolumes are bound one to one',
  controllers: [
    'persistentvolume-binder-controller',
    'persistentvolumeclaim-protection-controller',
    'persistentvolume-protection-controller',
  ],
  nodes: 0,
  arrange: () => Promise.resolve(),
  edits: {
    async claim({ client }, dice) {
      const metadata = {
        namespace: 'default',
        name: `claim-${dice % 4}`,
        finalizers: ['kubernetes.io/pvc-protection'],
      };
      const resources = { requests: { storage: `${1 + (dice % 3)}Gi` } };
      const spec = { accessModes: ['ReadWriteOnce'], resources, storageClassName: '' };
      const claim: PersistentVolumeClaim = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec };
      await client
        .resource(persistentVolumeClaims)
        .create(claim)
        .catch(() => undefined);
    },
    async volume({ client }, dice) {
      const metadata = { name: `volume-${dice % 4}`, finalizers: ['kubernetes.io/pv-protection'] };
      const capacity = { storage: `${1 + (dice % 3)}Gi` };
      const spec = { accessModes: ['ReadWriteOnce'], capacity, hostPath: { path: `/data/${dice % 4}` } };
      const volume: PersistentVolume = { apiVersion: 'v1', kind: 'PersistentVolume', metadata, spec };
      await client
        .resource(persistentVolumes)
        .create(volume)
        .catch(() => undefined);
    },
    'delete a claim': ({ client }, dice) =>
      ignoringGone(client.resource(persistentVolumeClaims).delete({ namespace: 'default', name: `claim-${dice % 4}` })),
    'delete a volume': ({ client }, dice) =>
      ignoringGone(client.resource(persistentVolumes).delete({ name: `volume-${dice % 4}` })),
  },
  async problems(environment) {
    const claims = await all(environment, persistentVolumeClaims);
    const volumes = await all(environment, persistentVolumes);
    const pairs = claims
      .filter(({ status }) => status?.phase === 'Bound')
      .map(({ metadata, spec }) => `${spec.volumeName} ${metadata.uid}`);
    const reserved = volumes
      .filter(({ status }) => status?.phase === 'Bound')
      .map(({ metadata, spec }) => `${metadata.name} ${spec.claimRef?.uid}`);
    const sizeOf = (amounts: Readonly<Record<string, string>> = {}): number =>
      Number.parseInt(amounts['storage'] ?? '0', 10);
    const free = volumes.filter(({ status }) => status?.phase === 'Available').map(({ spec }) => sizeOf(spec.capacity));
    const waiting = claims
      .filter(({ status }) => status?.phase === 'Pending')
      .filter(({ spec }) => free.some((size) => size >= sizeOf(spec.resources?.requests)));
    const dying = claims.filter(({ metadata }) => metadata.deletionTimestamp !== undefined).length;
    return differences(
      { pairs: pairs.sort(), waiting: waiting.length, dying },
      { pairs: reserved.sort(), waiting: 0, dying: 0 },
    );
  },
};

const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };

/** The temporary directory that contains the local volumes of the current history (one randomized test run). */
let directory = '';

/** Writes a file into the volume of every bound claim. */
async function writeData(environment: Environment): Promise<void> {
  for (const { spec } of await all(environment, persistentVolumeClaims)) {
    if (spec.volumeName === undefined) continue;
    const volume = await environment.client.resource(persistentVolumes).get({ name: spec.volumeName });
    writeFileSync(join(volume.spec.hostPath?.path ?? '', 'data'), '');
  }
}

const localVolumes: Subject = {
  name: 'each local PVC has a directory and its requested size, and no data remains after the PVC is deleted',
  controllers: [
    'local-volume-provisioner',
    'persistentvolume-binder-controller',
    'persistentvolume-expander-controller',
  ],
  nodes: 0,
  worksOutside: true,
  settings() {
    directory = mkdtempSync(join(tmpdir(), 'volumes-'));
    const remove = (path: string): Promise<void> => Promise.resolve(rmSync(path, { recursive: true, force: true }));
    return { localVolumes: { directory, remove } };
  },
  arrange: (environment) =>
    create(environment, storageClasses, { metadata: { name: 'local' }, provisioner: localProvisioner }),
  edits: {
    claim: (environment, dice) =>
      create(environment, persistentVolumeClaims, {
        metadata: { namespace: 'default', name: `claim-${dice % 2}` },
        spec: { ...claimSpec, storageClassName: 'local' },
      }),
    async grow(environment, dice) {
      const claim = pick(await all(environment, persistentVolumeClaims), dice);
      if (claim?.status?.phase !== 'Bound') return;
      const spec = { resources: { requests: { storage: `${environment.server.history.revision}Gi` } } };
      await merge(environment, persistentVolumeClaims, { spec }, claim.metadata);
    },
    async 'delete a claim'(environment, dice) {
      await writeData(environment);
      await deleteOne(environment, persistentVolumeClaims, dice);
    },
  },
  async problems(environment) {
    const [claims, volumes] = [
      await all(environment, persistentVolumeClaims),
      await all(environment, persistentVolumes),
    ];
    await writeData(environment);
    // Ignore empty directories. One can be left behind if a leader crashes after creating it and the claim is deleted
    // before the next leader takes over.
    const directories = readdirSync(directory)
      .filter((name) => readdirSync(join(directory, name)).length > 0)
      .sort();
    rmSync(directory, { recursive: true });
    const asked = claims.map(({ spec }) => `${spec.volumeName} ${spec.resources?.requests?.['storage']}`).sort();
    const actual = {
      volumes: volumes.map(({ metadata, spec }) => `${metadata.name} ${spec.capacity?.['storage']}`),
      claims: claims.map(({ spec, status }) => `${spec.volumeName} ${status?.capacity?.['storage']}`).sort(),
      directories,
    };
    const paths = volumes.map(({ spec }) => basename(spec.hostPath?.path ?? ''));
    return differences(actual, { volumes: asked, claims: asked, directories: paths });
  },
  known: [
    // Regression case: a claim is deleted after its volume was provisioned, but before the claim's `volumeName` was
    // set.
    [
      { act: 'conflicts', dice: 372_535, thenMs: 0 },
      { act: 'claim', dice: 0, thenMs: 0 },
      { act: 'delete a claim', dice: 0, thenMs: 0 },
    ],
  ],
};

const attributesClasses: Subject = {
  name: 'a deleted VolumeAttributesClass is kept exactly as long as a PVC refers to it',
  controllers: ['volumeattributesclass-protection-controller'],
  nodes: 0,
  async arrange(environment) {
    for (const name of ['class-0', 'class-1', 'kept']) {
      const metadata = { name, finalizers: ['kubernetes.io/vac-protection'] };
      await create(environment, volumeAttributesClasses, {
        metadata,
        driverName: 'example.com',
        parameters: { iops: '1' },
      });
    }
    const spec = { ...claimSpec, volumeAttributesClassName: 'kept' };
    await create(environment, persistentVolumeClaims, { metadata: { namespace: 'default', name: 'keeper' }, spec });
  },
  edits: {
    claim: (environment, dice) =>
      create(environment, persistentVolumeClaims, {
        metadata: { namespace: 'default', name: `claim-${dice % 3}` },
        spec: { ...claimSpec, volumeAttributesClassName: `class-${dice % 2}` },
      }),
    'delete a claim': ({ client }, dice) =>
      ignoringGone(client.resource(persistentVolumeClaims).delete({ namespace: 'default', name: `claim-${dice % 3}` })),
    'delete a class': (environment, dice) => deleteOne(environment, volumeAttributesClasses, dice),
  },
  async problems(environment) {
    const named = (await all(environment, persistentVolumeClaims)).map(({ spec }) => spec.volumeAttributesClassName);
    const classes = await all(environment, volumeAttributesClasses);
    const lingering = namesOf(classes.filter(isTerminating)).filter((name) => !named.includes(name));
    return differences({ lingering, kept: namesOf(classes).includes('kept') }, { lingering: [], kept: true });
  },
};

export const storageSubjects: readonly Subject[] = [binding, localVolumes, attributesClasses];
