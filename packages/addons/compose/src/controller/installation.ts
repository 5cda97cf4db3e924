/**
 * Defines the RBAC rules and the admission policy of the Compose add-on, and the function with which CLI commands
 * enable the add-on.
 */
import { type KubeObject, addonSettings, configMaps, isAddonEnabled, type rbacV1 } from '@flotilla/api';
import { type ApiClient, isForbidden, isNotFound, setAddons, unlessNotFound } from '@flotilla/api-client';
import { type Clock, OperatingError, poll, systemClock } from '@flotilla/base';
import { stackServices } from '../stack-service/stack-service.ts';

export const electionName = 'flotilla-compose';
const addon = { name: 'compose', isOffByDefault: true };
const { group, plural } = stackServices;

/** The resources that the controller writes. */
const written = [
  ['apps', 'deployments'],
  ['apps', 'daemonsets'],
  ['batch', 'jobs'],
  ['', 'services'],
  ['networking.k8s.io', 'networkpolicies'],
] as const;

/**
 * The API group and resource of PersistentVolumeClaims. The controller creates them for anonymous volumes, but is not
 * allowed to update or delete them.
 */
const claims = ['', 'persistentvolumeclaims'] as const;

const reads = ['get', 'list', 'watch'];

/**
 * The rules of the controller's ClusterRole. The controller cannot read Secrets or change a StackService's spec. It can
 * delete StackServices, in order to clean up after `compose run --rm`.
 */
export const controllerRules: readonly rbacV1.PolicyRule[] = [
  { verbs: ['list', 'watch', 'delete'], apiGroups: [group], resources: [plural] },
  { verbs: ['update'], apiGroups: [group], resources: [`${plural}/status`] },
  { verbs: ['list', 'watch'], apiGroups: [''], resources: ['events', 'namespaces', 'nodes', 'pods'] },
  { verbs: ['get', 'create'], apiGroups: [claims[0]], resources: [claims[1]] },
  ...written.map(([name, resource]) => ({
    verbs: [...reads, 'create', 'update', 'delete'],
    apiGroups: [name],
    resources: [resource],
  })),
];

/**
 * A ValidatingAdmissionPolicy that prevents privilege escalation through the controller: to write a StackService, a
 * user must be allowed to create every kind of object that the controller creates for it. The policy also covers the
 * status subresource, because the status contains the spec that actually runs.
 */
export const writersPolicy: Pick<KubeObject, 'metadata'> & { readonly spec: unknown } = {
  metadata: { name: `${plural}.${group}` },
  spec: {
    failurePolicy: 'Fail',
    matchConstraints: {
      resourceRules: [
        {
          operations: ['CREATE', 'UPDATE'],
          apiGroups: [group],
          apiVersions: ['*'],
          resources: [plural, `${plural}/status`],
        },
      ],
    },
    // Skip updates that change only metadata, so that the garbage collector can remove finalizers without the
    // permissions checked below.
    matchConditions: [
      {
        name: 'changes-what-runs',
        expression:
          "oldObject == null || request.?subResource.orValue('') == 'status' || object.spec != oldObject.spec",
      },
    ],
    validations: [...written, claims].map(([name, resource]) => ({
      expression: `authorizer.group('${name}').resource('${resource}').namespace(request.namespace).check('create').allowed()`,
      message: `a StackService makes ${resource}, which this user may not create in this namespace`,
      reason: 'Forbidden',
    })),
  },
};

/**
 * Enables the Compose add-on if it is disabled, and waits until the API server serves StackServices. If the user is not
 * allowed to access the add-on settings, an administrator must have enabled the add-on already.
 * @param enableTimeoutMs how long to wait for the add-on to start
 * @throws OperatingError `ADDON_DISABLED` if StackServices are not served in time
 */
export async function enableCompose(
  client: ApiClient,
  signal?: AbortSignal,
  clock: Clock = systemClock,
  enableTimeoutMs = 120_000,
): Promise<void> {
  const mayEnable = await enable(client, signal);
  const timeoutMs = mayEnable ? enableTimeoutMs : 0;
  if (await poll(() => isServed(client, signal), { clock, signal, interval: 100, timeoutMs })) return;
  const advice = mayEnable
    ? 'it did not start: see `flotilla logs`'
    : 'ask an administrator to run `flotilla addons enable compose`';
  throw new OperatingError('ADDON_DISABLED', `the cluster does not run the compose add-on; ${advice}`);
}

async function enable(client: ApiClient, signal: AbortSignal | undefined): Promise<boolean> {
  try {
    const settings = await unlessNotFound(client.resource(configMaps).get(addonSettings, { signal }));
    if (!isAddonEnabled(addon, settings)) await setAddons(client, [addon.name], 'enabled');
    return true;
  } catch (error) {
    if (isForbidden(error)) return false;
    throw error;
  }
}

async function isServed(client: ApiClient, signal: AbortSignal | undefined): Promise<boolean> {
  try {
    await client.resource(stackServices).list({ namespace: 'default', limit: 1, signal });
    return true;
  } catch (error) {
    // On Forbidden, assume that the API server serves StackServices: the user may have permissions only in other
    // namespaces. If the add-on is in fact disabled, the user's first write will fail.
    if (isForbidden(error)) return true;
    if (isNotFound(error)) return false;
    throw error;
  }
}
