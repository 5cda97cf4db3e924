/** The rights and the policy of the add-on, and how a command enables it. */
import { type KubeObject, addonSettings, configMaps, isAddonEnabled, type rbacV1 } from '@flotilla/api';
import { type ApiClient, isForbidden, isNotFound, setAddons, unlessNotFound } from '@flotilla/api-client';
import { type Clock, OperatingError, sleep, systemClock } from '@flotilla/base';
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

/** The controller creates the claims of anonymous volumes, and can neither change nor delete one. */
const claims = ['', 'persistentvolumeclaims'] as const;

const reads = ['get', 'list', 'watch'];

/** The controller's ClusterRole. It can't read Secrets, and can't change a StackService's spec. It deletes those of `run --rm`. */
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
 * A ValidatingAdmissionPolicy: the controller does nothing for a user that the user could not do directly. It covers the status too,
 * which holds the spec that runs.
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
    // The garbage collector removes finalizers.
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
 * Enables the add-on unless it is, and waits until StackServices are served. A user who may not see the settings relies on an
 * administrator having done that.
 * @param enableTimeoutMs how long the add-on may take to start
 * @throws OperatingError `ADDON_DISABLED`
 */
export async function enableCompose(
  client: ApiClient,
  signal?: AbortSignal,
  clock: Clock = systemClock,
  enableTimeoutMs = 120_000,
): Promise<void> {
  const mayEnable = await enable(client, signal);
  const deadlineMs = clock.monotonicMs() + (mayEnable ? enableTimeoutMs : 0);
  while (!(await isServed(client, signal))) {
    if (clock.monotonicMs() >= deadlineMs) {
      const advice = mayEnable
        ? 'it did not start: see `flotilla logs`'
        : 'ask an administrator to run `flotilla addons enable compose`';
      throw new OperatingError('ADDON_DISABLED', `the cluster does not run the compose add-on; ${advice}`);
    }
    await sleep(clock, 100, signal);
    signal?.throwIfAborted();
  }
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
    // A user with rights in other namespaces gets the answer with the first write.
    if (isForbidden(error)) return true;
    if (isNotFound(error)) return false;
    throw error;
  }
}
