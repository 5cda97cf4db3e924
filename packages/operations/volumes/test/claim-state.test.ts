/** Tests the pure functions that determine a volume's state, and whether its pods can be stopped or moved. */
import {
  type Node,
  type PersistentVolume,
  type Pod,
  directoriesAnnotation,
  localProvisioner,
  provisionedByAnnotation,
  volumeNodeLabel,
} from '@flotilla/api';
import t from 'tap';
import { whyNotReplaceable, whyNotSchedulable } from '../dist/claim-pods.js';
import { judgeVolume } from '../dist/claim-state.js';

const node = (ready: string, ...taints: readonly string[]): Node => ({
  apiVersion: 'v1',
  kind: 'Node',
  metadata: { name: 'a', labels: { disk: 'ssd' } },
  spec: { taints: taints.map((key) => ({ key, effect: 'NoExecute' })) },
  status: { conditions: [{ type: 'Ready', status: ready }] },
});

void t.test(
  "judgeVolume derives a volume's state from its annotations, its node's status and the directories on that node",
  async (t) => {
    const outOfService = 'node.kubernetes.io/out-of-service';
    const [recorded, empty, full] = [
      '{"a":"pv_1"}',
      { path: '/v', directories: [] },
      { path: '/v', directories: ['pv_1'] },
    ];
    const cases = [
      ['present', recorded, node('True'), full],
      ['present', '{}', node('True'), full],
      ['present', recorded, node('True', outOfService), full],
      ['unused', '{}', node('True'), empty],
      ['missing', recorded, node('True'), empty],
      ['missing', undefined, node('True'), empty],
      ['unreachable', recorded, node('Unknown'), 'silent'],
      ['unreachable', '{}', node('True'), 'too old'],
      ['stranded', recorded, node('Unknown', outOfService), 'silent'],
      ['stranded', recorded, undefined, 'silent'],
    ] as const;
    for (const [index, [state, record, own, listing]] of cases.entries()) {
      const annotations = {
        [provisionedByAnnotation]: localProvisioner,
        ...(record && { [directoriesAnnotation]: record }),
      };
      const metadata = { name: 'pv', labels: { [volumeNodeLabel]: 'a' }, annotations };
      const volume: PersistentVolume = {
        apiVersion: 'v1',
        kind: 'PersistentVolume',
        metadata,
        spec: { local: { path: '/v/pv_1' } },
      };
      t.equal(judgeVolume(volume, { nodeName: 'a', node: own, listing }).state, state, `case ${index} is ${state}`);
    }
  },
);

function pod(owner: string | undefined, spec: Partial<Pod['spec']> = {}, more: Partial<Pod['metadata']> = {}): Pod {
  const ownerReferences =
    owner === undefined ? [] : [{ apiVersion: 'v1', kind: owner, name: 'owner', uid: '1', controller: true }];
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'db-data' } }];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'db', ownerReferences, ...more },
    spec: { containers: [], volumes, ...spec },
  };
}

void t.test(
  'whyNotReplaceable allows stopping a pod that uses a PersistentVolumeClaim only if a controller would safely recreate the pod',
  async (t) => {
    t.equal(whyNotReplaceable(pod('StatefulSet'), 'db-data'), undefined);
    t.match(whyNotReplaceable(pod(undefined), 'db-data'), /no controller would recreate/);
    t.match(whyNotReplaceable(pod('Job'), 'db-data'), /as a failure/);
    t.match(
      whyNotReplaceable(pod('ReplicaSet', { volumes: [{ name: 'data', ephemeral: {} }] }), 'db-data'),
      /ephemeral/,
    );
  },
);

void t.test(
  "whyNotSchedulable rejects a target node because of a pod's fixed nodeName, its node selector or a taint",
  async (t) => {
    const pinned = { managedFields: [{ fieldsV1: { 'f:spec': { 'f:nodeName': {} } } }] };
    t.equal(
      whyNotSchedulable(pod('StatefulSet', { nodeName: 'b', nodeSelector: { disk: 'ssd' } }), node('True')),
      undefined,
    );
    t.match(whyNotSchedulable(pod('StatefulSet', { nodeName: 'b' }, pinned), node('True')), /remove nodeName/);
    t.match(whyNotSchedulable(pod('StatefulSet', { nodeSelector: { disk: 'hdd' } }), node('True')), /node selector/);
    t.match(whyNotSchedulable(pod('StatefulSet'), node('True', 'gpu')), /taint gpu/);
  },
);
