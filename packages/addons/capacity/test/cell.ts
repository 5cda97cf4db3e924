/**
 * A test fixture that runs the capacity controller against the in-memory API server, with one node. It fails the test
 * if the controller makes a request that its RBAC rules do not allow. The test itself simulates the kubelet, the
 * metrics API and PodDisruptionBudgets.
 */
import {
  type Container,
  type CustomResourceDefinition,
  type Pod,
  type PodSpec,
  type PodStatus,
  type ResourceList,
  customKinds,
  customResourceDefinitions,
  definitionSource,
  events,
  nodes,
  pods,
  tooManyRequests,
} from '@flotilla/api';
import { type ResourceRef, type Transport, clientOver, createMemoryServer } from '@flotilla/api-client';
import { createManualClock, silentLogger } from '@flotilla/base';
import {
  type VerticalPodAutoscaler,
  autoscalerDefinition,
  controllerRules,
  startCapacityController,
  verticalPodAutoscalers,
} from '@flotilla/capacity';
import type { Test } from 'tap';

const namespace = 'default';

async function autoscalerKinds() {
  const definitions = createMemoryServer().client().resource(customResourceDefinitions);
  const created = await definitions.create(autoscalerDefinition as unknown as CustomResourceDefinition);
  const definition = { ...created, status: { conditions: [], storedVersions: [], acceptedNames: created.spec.names } };
  return customKinds(definitionSource(definition, () => definition));
}
const kinds = await autoscalerKinds();

/** The permissions that the controller's RBAC rules grant, each in the form `VERB RESOURCE[.GROUP]`. */
export const rights = controllerRules.flatMap(({ verbs, apiGroups = [], resources = [] }) =>
  verbs.flatMap((verb) =>
    resources.flatMap((resource) => apiGroups.map((group) => `${verb} ${resource}${group && `.${group}`}`)),
  ),
);

/**
 * Wraps a transport so that `before` is called before each request. Its argument is the permission that the request
 * needs, followed by ` (dry run)` for a dry run. If `before` returns an error, the request fails with that error.
 */
function observed(transport: Transport, before: (call: string) => Error | undefined): Transport {
  const verbs = ['get', 'list', 'watch', 'create', 'update', 'patch', 'delete'] as const;
  const methods = verbs.map((verb) => {
    const method = (ref: ResourceRef, ...rest: readonly unknown[]): unknown => {
      const { resource, subresource, group } = ref;
      const { dryRun } = rest.at(-1) as { readonly dryRun?: boolean };
      const error = before(
        `${verb} ${resource}${subresource ? `/${subresource}` : ''}${group && `.${group}`}${dryRun ? ' (dry run)' : ''}`,
      );
      return error ? Promise.reject(error) : (transport[verb] as (...all: readonly unknown[]) => unknown)(ref, ...rest);
    };
    return [verb, method] as const;
  });
  return { ...transport, ...Object.fromEntries(methods) };
}

export async function startCell(t: Test) {
  const clock = createManualClock();
  await clock.advance(1e12);
  const server = createMemoryServer({ clock, keepsManagers: false, customKinds: kinds });
  const client = server.client();
  const [podClient, autoscalers] = [client.resource(pods), client.resource(verticalPodAutoscalers)];
  const usage = new Map<string, ResourceList>();
  const budget = { isExhausted: false };
  /** The names of objects for which patch requests fail. Tests add names to inject failures. */
  const locked = new Set<string | undefined>();
  const real = client.transport;
  const transport: Transport = {
    ...real,
    async list(ref, options) {
      if (ref.group !== 'metrics.k8s.io') return real.list(ref, options);
      const items = [...usage].map(([name, used]) => ({
        apiVersion: 'metrics.k8s.io/v1beta1',
        kind: 'PodMetrics',
        metadata: { namespace, name },
        containers: [{ name: 'main', usage: used }],
      }));
      return { resourceVersion: '', continue: '', items };
    },
    async create(ref, object, options) {
      if (ref.subresource === 'eviction' && budget.isExhausted) throw tooManyRequests('disruption budget', 0);
      return options.dryRun ? {} : real.create(ref, object, options);
    },
    patch: (ref, ...rest) => (locked.has(ref.name) ? Promise.reject(new Error('denied')) : real.patch(ref, ...rest)),
    update: async (ref, object, options) => (options.dryRun ? object : real.update(ref, object, options)),
  };
  const calls: string[] = [];
  /** Injected failures: maps a request, such as `update pods/resize`, to the error that it fails with. */
  const faults = new Map<string, Error>();
  const warnings: unknown[] = [];
  const guarded = observed(transport, (call) => {
    if (!call.includes(' leases.') && !rights.includes(call.replace(' (dry run)', '')))
      t.fail(`the role lacks ${call}`);
    calls.push(call);
    return faults.get(call);
  });
  const status = { allocatable: { cpu: '10', memory: '100Gi' } };
  await client.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'node' }, spec: {}, status });
  const start = () =>
    startCapacityController({
      client: clientOver(guarded, { fieldManager: 'test', fence: undefined }),
      identity: 'test',
      leaseTtlSeconds: 1_000_000,
      clock,
      logger: { ...silentLogger, warn: (...line) => void warnings.push(line) },
    });
  let controller = start();
  t.teardown(() => controller.close());

  const pod = (name: string) => podClient.get({ namespace, name });
  const setStatus = async (name: string, more: PodStatus) => {
    const old = await pod(name);
    await podClient.updateStatus({ ...old, status: { ...old.status, ...more } });
    await clock.advance(0);
  };
  return {
    client,
    clock,
    usage,
    budget,
    locked,
    calls,
    faults,
    warnings,
    pod,
    setStatus,
    minutes: (count: number) => clock.advance(count * 60_000),
    /** Creates a Running and Ready pod. By default its owner is the DaemonSet `web`. */
    async addPod(
      name: string,
      container: Partial<Container>,
      spec: Partial<PodSpec> = {},
      owner = { kind: 'DaemonSet', name: 'web' },
    ): Promise<void> {
      const ownerReferences = [{ apiVersion: 'apps/v1', ...owner, uid: 'web', controller: true }];
      const containers = [{ name: 'main', image: 'none', ...container }];
      const metadata = { namespace, name, ownerReferences, labels: { 'pod-template-hash': '1' } };
      await podClient.create({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata,
        spec: { nodeName: 'node', containers, ...spec },
      } as Pod);
      await setStatus(name, { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] });
    },
    removePod: (name: string) => podClient.delete({ namespace, name }, { gracePeriodSeconds: 0 }),
    resourcesOf: async (name: string) => (await pod(name)).spec.containers[0]?.resources,
    terminating: async () =>
      (await podClient.list()).items.flatMap(({ metadata }) => (metadata.deletionTimestamp ? [metadata.name] : [])),
    async addAutoscaler(spec: Partial<VerticalPodAutoscaler['spec']> = {}, name = 'web'): Promise<void> {
      const { apiVersion, kind } = verticalPodAutoscalers;
      const targetRef = { kind: 'DaemonSet', name: 'web' };
      await autoscalers.create({ apiVersion, kind, metadata: { namespace, name }, spec: { targetRef, ...spec } });
    },
    autoscaler: (name = 'web') => autoscalers.get({ namespace, name }),
    offer: async () => (await client.resource(nodes).get({ name: 'node' })).status?.allocatable,
    events: async () => (await client.resource(events).list()).items.map(({ message }) => message).join('\n'),
    async restartController(): Promise<void> {
      await controller.close();
      controller = start();
    },
  };
}
