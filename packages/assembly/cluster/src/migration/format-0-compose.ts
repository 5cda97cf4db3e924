/**
 * Migrates the StackServices of format 0, before the Compose controller starts. They are in the store, so they also
 * arrive with a restored backup. The controller then replaces every replica's pod, because pod templates have changed.
 *
 * The first step runs while the stored CustomResourceDefinition is the old one, which still shows `maxRestarts`. The
 * second needs the new definition. Either can be repeated, and several servers may run it at once.
 */
import { customResourceDefinitions, pods, serviceLabel } from '@flotilla/api';
import { type ApiClient, isConflict, unlessNotFound } from '@flotilla/api-client';
import {
  type StackService,
  type StackServiceSpec,
  slotOf,
  stackServiceDefinition,
  stackServices,
} from '@flotilla/compose/controller';

type Change = (spec: StackServiceSpec, service: StackService) => StackServiceSpec;

/** Calls `install`, which updates the add-on's definition, and migrates the StackServices around it. */
export async function withMigratedServices(api: ApiClient, install: () => Promise<void>): Promise<void> {
  const definition = await unlessNotFound(api.resource(customResourceDefinitions).get(stackServiceDefinition.metadata));
  if (!definition) return install();
  if (JSON.stringify(definition.spec).includes('"maxRestarts"')) {
    const { items } = await api.resource(pods).list({ labelSelector: serviceLabel });
    const nodesOf = ({ metadata: { namespace, name } }: StackService): readonly string[] =>
      items
        .filter(({ metadata }) => metadata.namespace === namespace && metadata.labels?.[serviceLabel] === name)
        .toSorted((a, b) => Number(slotOf(a) ?? 0) - Number(slotOf(b) ?? 0))
        .flatMap(({ spec }) => spec.nodeName ?? []);
    await changeSpecs(api, (spec, service) => migrateSpec(spec, service, nodesOf(service)));
  }
  await install();
  await changeSpecs(api, withNodesBySlot);
}

/** @param nodes the nodes of the service's pods, in the order of their slots. They have the replicas' writable layers. */
function migrateSpec(spec: StackServiceSpec, service: StackService, nodes: readonly string[]): StackServiceSpec {
  const { restart, retention, networkMode } = spec.task;
  const { maxRestarts, ...policy } = (restart ?? {}) as NonNullable<typeof restart> & { maxRestarts?: number };
  const task = {
    ...spec.task,
    ...(maxRestarts !== undefined && { restart: { ...policy, maxAttempts: maxRestarts } }),
    ...(String(networkMode) === 'none' && { networkMode: 'loopback' as const }),
    ...(retention && nodes.length > 0 && { retention: { ...retention, nodes: nodes as never } }),
  };
  // A new pod would run the command again, which may be a database migration. `compose up` starts a stopped service.
  const phase = service.status?.phase;
  const hasEnded = phase === 'Completed' || (phase === 'Failed' && service.status?.replicas?.running === 0);
  return { ...spec, task, ...((hasEnded || spec.oneOff !== undefined) && { stopped: true }) };
}

/** Format 0 has a list of nodes, where format 1 has the node of each slot. */
function withNodesBySlot(spec: StackServiceSpec): StackServiceSpec {
  const { retention } = spec.task;
  const list: unknown = retention?.nodes;
  if (!retention || !Array.isArray(list)) return spec;
  const nodes = Object.fromEntries(list.map((node, index) => [String(index + 1), String(node)]));
  return { ...spec, task: { ...spec.task, retention: { ...retention, nodes } } };
}

/** Changes the wanted, the current and the previous spec of every StackService. */
async function changeSpecs(api: ApiClient, change: Change): Promise<void> {
  const resource = api.resource(stackServices);
  const differs = (a: unknown, b: unknown): boolean => JSON.stringify(a) !== JSON.stringify(b);
  async function write(service: StackService): Promise<void> {
    const spec = change(service.spec, service);
    const written = differs(spec, service.spec) ? await resource.update({ ...service, spec }) : service;
    const { currentSpec, previousSpec } = service.status ?? {};
    const status = {
      ...service.status,
      currentSpec: currentSpec && change(currentSpec, service),
      previousSpec: previousSpec && change(previousSpec, { ...service, status: {} }),
    };
    if (differs([status.currentSpec, status.previousSpec], [currentSpec, previousSpec]))
      await resource.updateStatus({ ...written, status });
  }
  for (const listed of (await resource.list()).items) {
    // After a conflict, another server has probably migrated the service.
    const retry = async (error: unknown): Promise<void> => {
      if (!isConflict(error)) throw error;
      await write(await resource.get(listed.metadata)).catch(retry);
    };
    await unlessNotFound(write(listed).catch(retry));
  }
}
