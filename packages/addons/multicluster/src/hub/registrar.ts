/**
 * This file approves or denies ClusterRegistrationRequests, and removes a child cluster when its ManagedCluster is
 * deleted. A single worker processes the requests one at a time, so that no name is assigned twice. A request is the
 * owner of all objects created for it, so deleting the request makes the garbage collector revoke the child's access.
 */
import { shellWord } from '@flotilla/base';
import {
  type KubeObject,
  configMaps,
  isTerminating,
  labelProblems,
  namespaces,
  roleBindings,
  secrets,
  serviceAccounts,
} from '@flotilla/api';
import {
  type ApiClient,
  type Informer,
  parseResourceVersion,
  unlessAlreadyExists,
  unlessNotFound,
} from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import {
  type ClusterRegistrationRequest as Request,
  type ManagedCluster,
  clusterLabels,
  managedClusters,
  registrationRequests,
} from '../clusters/kinds.ts';
import { childRole, childrenNamespace, requestName, secretHashAnnotation } from '../clusters/names.ts';
import type { CustomType } from '../clusters/schema.ts';

/**
 * The maximum number of child clusters. Each hub lists its connected children in a Lease object, and that list must
 * have room for all of them.
 */
const maxChildren = 2_000;

export function setUpRegistrar(term: ControllerTerm, clusters: Informer<ManagedCluster>): void {
  const { client, logger, signal } = term;
  const requests = term.informer(registrationRequests);
  const reconcile = async (key: string): Promise<void> => {
    const request = requests.get(key);
    if (!request || request.status?.result === 'Denied') return;
    if (request.status?.result === 'Approved') return removeIfDeleted(client, request);
    const errorMessage = denialOf(request, requests.list()) ?? (await claimNamespace(client, request));
    if (errorMessage === undefined) await provision(client, request);
    const status =
      errorMessage === undefined
        ? ({
            result: 'Approved',
            dedicatedNamespace: namespaceOf(request),
            managedClusterName: request.spec.clusterName,
          } as const)
        : ({ result: 'Denied', errorMessage } as const);
    const written = await client.resource(registrationRequests).updateStatus({ ...request, status });
    logger.info('a cluster asked to join', { cluster: request.spec.clusterName, ...status });
    await requests.waitForRevision(parseResourceVersion(written.metadata.resourceVersion), signal);
  };

  const queue = term.queue({ name: 'registrations', workers: 1, reconcile });
  requests.onChange({ added: ({ metadata }) => queue.add(metadata.name) });
  clusters.onChange({
    updated: (_, cluster) => void (isTerminating(cluster) && queue.add(requestName(cluster.spec.clusterId))),
    deleted: ({ spec }) => queue.add(requestName(spec.clusterId)),
  });
}

function namespaceOf({ metadata, spec }: Request): string {
  return spec.clusterNamespace ?? `clusternet-${spec.clusterName}-${metadata.uid?.slice(0, 5)}`;
}

function denialOf({ metadata, spec }: Request, all: readonly Request[]): string | undefined {
  const { clusterId, clusterName, clusterLabels: labels = {} } = spec;
  if (metadata.name !== requestName(clusterId) || metadata.annotations?.[secretHashAnnotation] === undefined)
    return 'no child could fetch the credential of this request: use `flotilla clusters join`';
  if (all.some(({ status }) => status?.managedClusterName === clusterName))
    return `the name ${clusterName} is taken: choose another, or run \`flotilla clusters remove ${shellWord(clusterName)}\` in the parent`;
  if (all.filter(({ status }) => status?.result === 'Approved').length >= maxChildren)
    return `the parent already has ${maxChildren} children`;
  const reserved = Object.keys(labels).find((key) => key.startsWith(`${managedClusters.group}/`));
  return reserved === undefined ? labelProblems('labels', labels) : `only the parent sets the label ${reserved}`;
}

/**
 * Reserves the request's dedicated namespace, by creating a ConfigMap that permanently records which request got it.
 * Namespaces are never reused because an open watch outlives its credential, so a removed child could read data that is
 * meant for the next child.
 * @returns the reason why the request cannot have the namespace, or undefined on success
 */
async function claimNamespace(client: ApiClient, request: Request): Promise<string | undefined> {
  const [name, uid] = [namespaceOf(request), request.metadata.uid];
  const metadata = { namespace: childrenNamespace, name };
  const claim = await unlessNotFound(client.resource(configMaps).get(metadata));
  if (claim) return claim.data?.['request'] === uid ? undefined : `the namespace ${name} is or was another child's`;
  if (await unlessNotFound(client.resource(namespaces).get({ name }))) return `the namespace ${name} already exists`;
  await create(client, configMaps, { metadata, data: { request: uid } });
  return undefined;
}

async function provision(client: ApiClient, request: Request): Promise<void> {
  const { apiVersion, kind, metadata, spec } = request;
  const { clusterId, clusterName: name, clusterType, syncMode } = spec;
  const namespace = namespaceOf(request);
  const labels = {
    [clusterLabels.id]: clusterId,
    [clusterLabels.name]: name,
    [clusterLabels.registeredBy]: 'clusternet-agent',
  };
  const owned = { labels, ownerReferences: [{ apiVersion, kind, name: metadata.name, uid: metadata.uid }] };
  const account = { namespace: childrenNamespace, name: namespace };
  await create(client, namespaces, { metadata: { name: namespace, ...owned } });
  await create(client, serviceAccounts, { metadata: { ...account, ...owned } });
  await create(client, secrets, {
    metadata: { ...account, ...owned, annotations: { 'kubernetes.io/service-account.name': account.name } },
    type: 'kubernetes.io/service-account-token',
  });
  await create(client, roleBindings, {
    metadata: { namespace, name: childRole },
    roleRef: { apiGroup: roleBindings.group, kind: 'ClusterRole', name: childRole },
    subjects: [{ kind: 'ServiceAccount', ...account }],
  });
  await create(client, managedClusters, {
    metadata: { namespace, name, labels: { ...spec.clusterLabels, ...labels } },
    spec: { clusterId, clusterType, syncMode },
  });
}

/**
 * Deletes a child's ServiceAccount, namespace and ClusterRegistrationRequest if its ManagedCluster has been deleted.
 * The request is deleted last, so that its absence means that the credential is revoked and the name is free.
 */
async function removeIfDeleted(client: ApiClient, request: Request): Promise<void> {
  const { metadata, spec } = request;
  const namespace = namespaceOf(request);
  const cluster = await unlessNotFound(client.resource(managedClusters).get({ namespace, name: spec.clusterName }));
  if (cluster && !isTerminating(cluster)) return;
  await unlessNotFound(client.resource(serviceAccounts).delete({ namespace: childrenNamespace, name: namespace }));
  await unlessNotFound(client.resource(namespaces).delete({ name: namespace }));
  await unlessNotFound(
    client.resource(registrationRequests).delete(metadata, { preconditions: { uid: metadata.uid } }),
  );
}

/** Creates an object, and ignores AlreadyExists because an earlier attempt may have created it. */
async function create<T extends KubeObject>(client: ApiClient, type: CustomType<T>, fields: object): Promise<void> {
  await unlessAlreadyExists(
    client.resource(type).create({ apiVersion: type.apiVersion, kind: type.kind, ...fields } as T),
  );
}
