// A custom scheduler plugin: at most one pod labeled `spread: racks` runs in each rack.
import type { NodeTable, PluginContext, Pod, SchedulerPlugin } from 'flotilla/client';

/** The racks that already run a pod labeled `spread: racks`. `preFilter` computes them, and `filter` receives them. */
type TakenRacks = Set<string | undefined>;

/** A plugin gets the context (caches, a client, a clock) and its arguments from the configuration. */
export function createPlugin(_context: PluginContext, { label = 'rack' } = {}): SchedulerPlugin<TakenRacks> {
  const rejection = { reasons: ['node(s) were in a rack that is taken'], resolvable: true };
  const wantsOwnRack = (pod: Pod) => pod.metadata.labels?.['spread'] === 'racks';
  const rackOf = (nodes: NodeTable, row: number) => nodes.node(row).metadata.labels?.[label];

  return {
    name: 'OnePerRack',
    // A rejected pod is requeued on these events.
    events: { podRemoved: (_pod, event) => wantsOwnRack(event.pod), nodeAdded: () => true },
    preFilter(pod, nodes) {
      if (!wantsOwnRack(pod)) return { outcome: 'skip' };
      const taken: TakenRacks = new Set();
      for (const place of nodes.placed()) if (wantsOwnRack(place.pod)) taken.add(rackOf(nodes, place.row));
      return { outcome: 'filter', state: taken };
    },
    filter: (_pod, nodes, row, taken) => (taken.has(rackOf(nodes, row)) ? rejection : undefined),
  };
}
