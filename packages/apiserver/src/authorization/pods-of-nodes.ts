/** An index of pods by node. It follows the pod cache without parsing any pod. */
import { pods } from '@flotilla/api';
import type { KindCaches } from '../cache/kind-caches.ts';
import type { Version } from '../cache/version.ts';

export interface PodsOfNodes {
  on(node: string): Iterable<Version>;
}

export function podsOfNodes(caches: KindCaches): PodsOfNodes {
  const byNode = new Map<string, Map<string, Version>>();
  const nodeOf = ({ fields }: Version): string => fields['spec.nodeName'] ?? '';
  const add = (version: Version): void => {
    const node = nodeOf(version);
    if (node === '') return;
    const own = byNode.get(node) ?? new Map<string, Version>();
    byNode.set(node, own.set(version.key, version));
  };
  const remove = (version: Version): void => {
    const own = byNode.get(nodeOf(version));
    own?.delete(version.key);
    if (own?.size === 0) byNode.delete(nodeOf(version));
  };
  caches.of(pods.resource).follow({
    onState(versions) {
      byNode.clear();
      for (const version of versions) add(version);
    },
    onEvent({ previous, current }) {
      if (previous) remove(previous);
      if (current) add(current);
    },
  });
  return { on: (node) => byNode.get(node)?.values() ?? [] };
}
