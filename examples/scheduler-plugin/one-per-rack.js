// A custom scheduler plugin: at most one pod labeled `spread: racks` runs in each rack.
//
//   flotilla scheduler --config scheduler.yaml

/** A plugin gets the context (caches, a client, a clock) and its arguments from the configuration. */
export function createPlugin(_context, { label = 'rack' } = {}) {
  const rejection = { reasons: ['node(s) were in a rack that is taken'], resolvable: true };
  const wantsOwnRack = (pod) => pod.metadata.labels?.spread === 'racks';
  const rackOf = (nodes, row) => nodes.node(row).metadata.labels?.[label];

  return {
    name: 'OnePerRack',
    // A rejected pod is requeued on these events.
    events: { podRemoved: (pod, event) => wantsOwnRack(event.pod), nodeAdded: () => true },
    preFilter(pod, nodes) {
      if (!wantsOwnRack(pod)) return { outcome: 'skip' };
      const taken = new Set();
      for (const place of nodes.placed()) if (wantsOwnRack(place.pod)) taken.add(rackOf(nodes, place.row));
      return { outcome: 'filter', state: taken };
    },
    filter: (_pod, nodes, row, taken) => (taken.has(rackOf(nodes, row)) ? rejection : undefined),
  };
}
