import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  directoriesAnnotation,
  everyNode,
  holdAnnotation,
  localProvisioner,
  persistentVolumes,
  provisionedByAnnotation,
  sharedVolumeLabel,
  volumeNodeLabel,
} from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import t from 'tap';
import { createLocalMounts, decideMount, relocateSharedVolume } from '../../dist/volume/local-mounts.js';

interface Case {
  /** Default: all nodes share the directory. */
  readonly home?: string;
  /** Default: the volume has no record. */
  readonly record?: string;
  readonly isHeld?: boolean;
  /** The directories that node `a` has. */
  readonly has: readonly string[];
  readonly expected: object;
}

const missing = { action: 'refuse', reason: /has lost its data.*volume restore data -n shop`.*volume reset/ };
const cases: Readonly<Record<string, Case>> = {
  'a new volume gets its directory': {
    home: 'a',
    record: '{}',
    has: [],
    expected: { action: 'create', path: '/v/pv_1' },
  },
  'a new directory is not mounted before it is recorded': {
    home: 'a',
    record: '{}',
    has: ['pv_1'],
    expected: { action: 'await record' },
  },
  'a recorded directory is mounted': {
    home: 'a',
    record: '{"a":"pv_1"}',
    has: ['pv_1'],
    expected: { action: 'mount' },
  },
  'a recorded directory is not created again': { home: 'a', record: '{"a":"pv_1"}', has: [], expected: missing },
  'a volume without a record is mounted': { home: 'a', has: ['pv_1'], expected: { action: 'mount' } },
  'a volume without a record is not created again': { home: 'a', has: [], expected: missing },
  'a damaged record counts as none': { home: 'a', record: '{"a":', has: [], expected: missing },
  "a record can't name another path": { home: 'a', record: '{"a":"pv_/../../etc"}', has: [], expected: missing },
  "a local cluster's directory is not created again, and an export is its remedy": {
    has: [],
    expected: { action: 'refuse', reason: /has lost its data.*volume import data FILE -n shop`.*volume reset/ },
  },
  'an earlier copy is not mounted': { home: 'a', record: '{"a":"pv_1"}', has: ['pv_0'], expected: missing },
  'a volume of another node is not mounted': {
    home: 'b',
    has: ['pv_1'],
    expected: { action: 'refuse', reason: /is on node b/ },
  },
  'a held volume is not mounted': {
    isHeld: true,
    has: ['pv_1'],
    expected: { action: 'refuse', reason: /is held for a backup/ },
  },
  'a per-node volume is created on a further node': {
    home: everyNode,
    record: '{"b":"pv_1"}',
    has: [],
    expected: { action: 'create' },
  },
  'a per-node volume is not created twice on a node': {
    home: everyNode,
    record: '{"a":"pv_2"}',
    has: ['pv_1'],
    expected: { action: 'refuse', reason: /volume reset data -n shop --node a/ },
  },
};

for (const [title, { home, record, isHeld, has, expected }] of Object.entries(cases)) {
  void t.test(title, async (t) => {
    const annotations = {
      [provisionedByAnnotation]: localProvisioner,
      ...(record !== undefined && { [directoriesAnnotation]: record }),
      ...(isHeld === true && { [holdAnnotation]: '{"id":"1","purpose":"a backup","renewals":0}' }),
    };
    const volume: PersistentVolume = {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'pv', annotations, labels: home === undefined ? {} : { [volumeNodeLabel]: home } },
      spec: { claimRef: { namespace: 'shop', name: 'data' }, local: { path: '/elsewhere/pv_1' } },
    };
    const exists = (path: string): boolean => has.some((name) => path === `/v/${name}`);
    t.match(decideMount(volume, { nodeName: 'a', root: '/v', exists }), expected);
  });
}

void t.test("a volume that shares another one's directory follows a state directory that was moved", async (t) => {
  const locate = (labels: Record<string, string>, root: string | undefined) => {
    const spec = { hostPath: { path: '/elsewhere/pv_1', type: 'Directory' } };
    const volume: PersistentVolume = {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'link', labels },
      spec,
    };
    return relocateSharedVolume(volume, root).spec.hostPath;
  };
  t.strictSame(locate({ [sharedVolumeLabel]: 'pv' }, '/v'), { path: '/v/pv_1', type: 'Directory' });
  t.equal(locate({}, '/v')?.path, '/elsewhere/pv_1', 'any other volume keeps its path');
  t.equal(locate({ [sharedVolumeLabel]: 'pv' }, undefined)?.path, '/elsewhere/pv_1', 'the node keeps no volumes');
});

void t.test(
  "a pod of a volume that shares another one's directory counts as its user, and waits while it is held",
  async (t) => {
    const client = createMemoryServer().client();
    const runtime = { listContainers: () => Promise.resolve({ containers: [] }) } as unknown as RuntimeService;
    const mounts = createLocalMounts({
      client,
      nodeName: 'a',
      root: '/v',
      runtime,
      clock: createManualClock(),
      pods: () => [],
      created: () => undefined,
    });
    const persistentVolume = await client.resource(persistentVolumes).create({
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'link', labels: { [sharedVolumeLabel]: 'pv' } },
      spec: { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path: '/v/pv_1' } },
    });
    const metadata = { namespace: 'two', name: 'data' };
    const bound = { claim: { metadata } as PersistentVolumeClaim, persistentVolume };
    const admit = (uid: string) =>
      mounts.admit({ metadata: { ...metadata, uid } } as Pod, bound, new AbortController().signal);
    await admit('early');
    const body = { metadata: { annotations: { [holdAnnotation]: '{"id":"1","purpose":"a backup","renewals":0}' } } };
    await client.resource(persistentVolumes).patch({ name: 'link' }, { type: 'application/merge-patch+json', body });
    await t.rejects(admit('late'), { code: 'MOUNT_FAILED', message: /^claim two\/data is held for a backup/ });
    t.strictSame(await mounts.usersOf(metadata), ['early']);
  },
);
