/** Tests how the kubelet decides whether to create, mount or refuse the directory of a local PersistentVolume. */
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
  /** The node that stores the volume. If unset, all nodes share the volume's directory. */
  readonly home?: string;
  /**
   * The volume's annotation that records its directory on each node, as JSON. If unset, the volume has no such
   * annotation.
   */
  readonly record?: string;
  readonly isHeld?: boolean;
  /** The volume directories that exist on node `a`. */
  readonly has: readonly string[];
  readonly missingDisk?: string;
  readonly expected: object;
}

const missing = { action: 'refuse', reason: /has lost its data.*volume restore data -n shop`.*volume reset/ };
const cases: Readonly<Record<string, Case>> = {
  'decideMount creates the directory of a new volume': {
    home: 'a',
    record: '{}',
    has: [],
    expected: { action: 'create', path: '/v/pv_1' },
  },
  'decideMount does not mount a new directory until the PersistentVolume records it': {
    home: 'a',
    record: '{}',
    has: ['pv_1'],
    expected: { action: 'await record' },
  },
  'decideMount mounts a directory that the PersistentVolume records': {
    home: 'a',
    record: '{"a":"pv_1"}',
    has: ['pv_1'],
    expected: { action: 'mount' },
  },
  'decideMount reports lost data instead of recreating a recorded directory that is missing': {
    home: 'a',
    record: '{"a":"pv_1"}',
    has: [],
    expected: missing,
  },
  'decideMount mounts the existing directory of a volume that has no directory record': {
    home: 'a',
    has: ['pv_1'],
    expected: { action: 'mount' },
  },
  'decideMount reports lost data if the directory of a volume without a directory record is missing': {
    home: 'a',
    has: [],
    expected: missing,
  },
  'decideMount treats a malformed directory record as absent': {
    home: 'a',
    record: '{"a":',
    has: [],
    expected: missing,
  },
  'decideMount ignores a directory record that points outside the volume root': {
    home: 'a',
    record: '{"a":"pv_/../../etc"}',
    has: [],
    expected: missing,
  },
  "decideMount suggests volume import if a local cluster's volume directory is missing": {
    has: [],
    expected: { action: 'refuse', reason: /has lost its data.*volume import data FILE -n shop`.*volume reset/ },
  },
  'decideMount does not mount an outdated copy in place of the recorded directory': {
    home: 'a',
    record: '{"a":"pv_1"}',
    has: ['pv_0'],
    expected: missing,
  },
  'decideMount does not take the mount point of a missing disk for the volume': {
    has: ['pv_1'],
    missingDisk: 'the disk is missing',
    expected: { action: 'refuse', reason: /the disk is missing/ },
  },
  'decideMount refuses a volume that is stored on another node': {
    home: 'b',
    has: ['pv_1'],
    expected: { action: 'refuse', reason: /is on node b/ },
  },
  'decideMount refuses a volume that is held for a backup': {
    isHeld: true,
    has: ['pv_1'],
    expected: { action: 'refuse', reason: /is held for a backup/ },
  },
  'decideMount creates the directory of a per-node volume on a node that has none yet': {
    home: everyNode,
    record: '{"b":"pv_1"}',
    has: [],
    expected: { action: 'create' },
  },
  'decideMount does not recreate the missing directory of a per-node volume on the same node': {
    home: everyNode,
    record: '{"a":"pv_2"}',
    has: ['pv_1'],
    expected: { action: 'refuse', reason: /volume reset data -n shop --node a/ },
  },
};

for (const [title, { home, record, isHeld, has, missingDisk, expected }] of Object.entries(cases)) {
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
    t.match(decideMount(volume, { nodeName: 'a', root: '/v', exists, findMissingDisk: () => missingDisk }), expected);
  });
}

void t.test(
  "relocateSharedVolume rewrites the hostPath of a shared PersistentVolume to point into the node's current volume directory",
  async (t) => {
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
  },
);

void t.test(
  'the kubelet tracks the pods that mount a volume shared across namespaces, and refuses new mounts while the volume is locked for a backup',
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
