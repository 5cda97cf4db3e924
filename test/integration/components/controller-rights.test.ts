/**
 * Tests that the controllers for volume attachments, devices and admission policies have the permissions that they
 * need. Each runs as its own ServiceAccount against a real API server.
 */
import {
  type KubeObject,
  configMaps,
  isTerminating,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  resourceClaimTemplates,
  resourceClaims,
  resourceSlices,
  serviceAccounts,
  validatingAdmissionPolicies,
  volumeAttachments,
} from '@flotilla/api';
import { type ResourceType, createServiceAccountClient, unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { startControllers } from '@flotilla/controllers';
import t from 'tap';
import { selfSigned, startTestApiServer } from './api-server.ts';

const { key } = await selfSigned();
const server = await startTestApiServer({
  serviceAccounts: { issuers: ['https://test'], keys: [key], signingKey: key },
});
const admin = server.client('grpc');
const connection = { transport: 'grpc', server: server.url, tls: { ca: server.authority } } as const;
const running = await startControllers({
  client: server.client('grpc', 'system:kube-controller-manager'),
  clientAs: (account, issuer) => createServiceAccountClient({ ...connection, account, issuer }),
  identity: 'controllers',
  leaderElection: { ttlSeconds: 120 },
  controllers: [
    'persistentvolume-attach-detach-controller',
    'resourceclaim-controller',
    'device-taint-eviction-controller',
    'validatingadmissionpolicy-status-controller',
  ],
});
t.teardown(async () => {
  await running.close();
  await server.stop();
});

const at = (name: string) => ({ namespace: 'default', name });
const containers = [{ name: 'a', image: 'a' }];

function create<T extends KubeObject>(type: ResourceType<T>, metadata: object, rest: object): Promise<T> {
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
  return admin.resource(type).create({ apiVersion, kind: type.kind, metadata, ...rest } as T);
}

/** Waits until the list of all objects of a kind satisfies `holds`, and returns that list. */
function untilListed<T extends KubeObject>(
  type: ResourceType<T>,
  holds: (objects: readonly T[]) => boolean,
): Promise<readonly T[]> {
  return until(async () => {
    const { items } = await admin.resource(type).list();
    return holds(items) && items;
  });
}

t.test(
  "the attach-detach controller's ServiceAccount can attach a volume, list it in the node's status, and detach it",
  async (t) => {
    const annotations = { 'volumes.kubernetes.io/controller-managed-attach-detach': 'true' };
    await create(nodes, { name: 'n1', annotations }, {});
    const [accessModes, capacity] = [['ReadWriteOnce'], { storage: '1Gi' }];
    const spec = { accessModes, resources: { requests: capacity }, volumeName: 'disk' };
    const claim = await create(persistentVolumeClaims, at('data'), { spec });
    await admin.resource(persistentVolumeClaims).updateStatus({ ...claim, status: { phase: 'Bound' } });
    const claimRef = { ...at('data'), uid: claim.metadata.uid };
    const csi = { driver: 'disk.example.com', volumeHandle: '1' };
    await create(persistentVolumes, { name: 'disk' }, { spec: { accessModes, capacity, claimRef, csi } });
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }];
    await create(pods, at('db'), { spec: { nodeName: 'n1', containers, volumes } });

    for (const attachment of await untilListed(volumeAttachments, (all) => all.length > 0)) {
      await admin.resource(volumeAttachments).updateStatus({ ...attachment, status: { attached: true } });
    }
    await untilListed(nodes, ([node]) => node?.status?.volumesAttached?.length === 1);
    await admin.resource(pods).delete(at('db'), { gracePeriodSeconds: 0 });
    await untilListed(volumeAttachments, (all) => all.length === 0);
    t.same((await admin.resource(nodes).get({ name: 'n1' })).status?.volumesAttached ?? [], []);
  },
);

t.test(
  "the device controllers' ServiceAccounts can create, reserve and delete a ResourceClaim, and evict a pod from a tainted device",
  async (t) => {
    const devices = { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu' } }] };
    await create(resourceClaimTemplates, at('gpu'), { spec: { spec: { devices } } });
    const entries = [{ name: 'gpu', resourceClaimTemplateName: 'gpu' }];
    // The finalizer keeps the pod in existence. Without it, a repeated eviction would delete the failed pod immediately,
    // and its claim would be left to the garbage collector.
    const kept = { ...at('web'), finalizers: ['example.com/keep'] };
    await create(pods, kept, { spec: { nodeName: 'n1', containers, resourceClaims: entries } });
    const driver = 'gpu.example.com';
    for (const claim of await untilListed(resourceClaims, (all) => all.length > 0)) {
      const metadata = { ...claim.metadata, finalizers: ['resource.kubernetes.io/delete-protection'] };
      const held = await admin.resource(resourceClaims).update({ ...claim, metadata });
      const results = [{ request: 'gpu', driver, pool: 'n1', device: 'gpu-0' }];
      await admin.resource(resourceClaims).updateStatus({ ...held, status: { allocation: { devices: { results } } } });
    }
    await untilListed(resourceClaims, ([claim]) => claim?.status?.reservedFor?.length === 1);

    const pool = { name: 'n1', generation: 1, resourceSliceCount: 1 };
    const tainted = { name: 'gpu-0', taints: [{ key: 'broken', effect: 'NoExecute' }] };
    await create(resourceSlices, { name: 'n1' }, { spec: { driver, pool, nodeName: 'n1', devices: [tainted] } });
    for (const pod of await untilListed(pods, (all) => all.some(isTerminating))) {
      t.equal(pod.status?.conditions?.at(-1)?.reason, 'DeletionByDeviceTaintManager');
      const metadata = { ...pod.metadata, resourceVersion: undefined };
      await admin.resource(pods).updateStatus({ ...pod, metadata, status: { ...pod.status, phase: 'Failed' } });
    }
    await untilListed(resourceClaims, (all) => all.length === 0);
  },
);

t.test(
  "the policy status controller's ServiceAccount can write type-checking warnings to a ValidatingAdmissionPolicy",
  async (t) => {
    const resourceRules = [{ operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods'] }];
    const spec = { matchConstraints: { resourceRules }, validations: [{ expression: 'object.size == 1' }] };
    await create(validatingAdmissionPolicies, { name: 'policy' }, { spec });
    const [policy] = await untilListed(validatingAdmissionPolicies, ([one]) => one?.status?.observedGeneration === 1);
    t.match(policy?.status?.typeChecking, { expressionWarnings: [{ warning: "undefined field 'size'" }] });
  },
);

t.test("a controller's client recreates its ServiceAccount after the ServiceAccount is deleted", async (t) => {
  const account = { namespace: 'kube-system', name: 'root-ca-cert-publisher' };
  const client = createServiceAccountClient({ ...connection, account, issuer: admin });
  t.teardown(() => client.close());
  const map = (name: string) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: at(name) }) as const;
  await client.resource(configMaps).create(map('first'));
  await t.rejects(client.resource(configMaps).delete(at('first')), /"system:serviceaccount:kube-system:root-ca/);
  await admin.resource(serviceAccounts).delete(account);
  // Keep writing until the client has recreated its deleted ServiceAccount. One write may not be enough, because the
  // API server may accept the old token for a little longer.
  for (let round = 0; !(await unlessNotFound(admin.resource(serviceAccounts).get(account))); round++)
    await client.resource(configMaps).create(map(`after-${round}`));
});
