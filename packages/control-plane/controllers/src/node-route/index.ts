/**
 * Keeps one route of the cloud provider for each pod range of each node. The node's condition `NetworkUnavailable` says whether a route
 * is missing.
 */
import { type Node, deepEqual, nodes, timestamp } from '@flotilla/api';
import { messageOf } from '@flotilla/base';
import { patchCached } from '../caches/patch-cached.ts';
import type { Route } from '../cloud/provider.ts';
import { type ControllerContext, type ControllerDefinition, nothingToDo } from '../framework/controller.ts';

/** The only key: a range may pass from one node to another, so all routes are compared at once. */
const everyRoute = '*';
/** Routes can change at the provider without notice. They are compared this often. */
const recheckMs = 10_000;

const routed = { status: 'False', reason: 'RouteCreated', message: 'RouteController created a route' };
const unrouted = { status: 'True', reason: 'NoRouteCreated', message: 'RouteController failed to create a route' };

export const nodeRouteController: ControllerDefinition = {
  name: 'node-route-controller',
  serviceAccount: 'route-controller',
  workers: 1,
  reads: [nodes],
  register(context) {
    const { caches, recorder, settings, queue, atEnd } = context;
    const routes = settings.cloud?.routes;
    if (!routes) return nothingToDo;
    const look = (): void => queue.add(everyRoute);
    const updated = (old: Node, node: Node): void => {
      if (!deepEqual(old.spec.podCIDRs, node.spec.podCIDRs)) look();
    };
    atEnd(caches.of(nodes).onChange({ added: look, updated, deleted: look }));
    look();

    const create = async (missing: readonly Route[], node: Node, signal: AbortSignal): Promise<typeof routed> => {
      try {
        for (const route of missing) await routes.create(route, node, signal);
        return routed;
      } catch (error) {
        signal.throwIfAborted();
        recorder.record(node, { type: 'Warning', reason: 'FailedToCreateRoute', message: messageOf(error) });
        return unrouted;
      }
    };

    return async (_key, signal) => {
      const listed = await routes.list(signal);
      const present = new Set(listed.map(textOf));
      const withRanges = caches
        .of(nodes)
        .list()
        .filter((node) => routesOf(node).length > 0);
      const wanted = new Set(withRanges.flatMap(routesOf).map(textOf));
      for (const route of listed) if (!wanted.has(textOf(route))) await routes.remove(route, signal);
      for (const node of withRanges) {
        const missing = routesOf(node).filter((route) => !present.has(textOf(route)));
        await report(context, node, await create(missing, node, signal), signal);
      }
      return { requeueAfterMs: recheckMs };
    };
  },
};

function routesOf({ metadata, spec }: Node): readonly Route[] {
  return (spec.podCIDRs ?? []).map((cidr) => ({ nodeName: metadata.name, cidr }));
}

function textOf({ nodeName, cidr }: Route): string {
  return `${cidr} ${nodeName}`;
}

async function report(
  { client, clock }: ControllerContext,
  node: Node,
  outcome: typeof routed,
  signal: AbortSignal,
): Promise<void> {
  const type = 'NetworkUnavailable';
  const known = node.status?.conditions ?? [];
  if (known.some((one) => one.type === type && one.status === outcome.status)) return;
  const condition = { type, ...outcome, lastTransitionTime: timestamp(clock.wallMs()) };
  const conditions = [...known.filter((one) => one.type !== type), condition];
  await patchCached(client.resource(nodes), node, { status: { conditions } }, { signal });
}
