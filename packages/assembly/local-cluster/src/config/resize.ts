/** Changes the number of nodes and store members in a cluster config. */
import { OperatingError } from '@flotilla/base';
import { pathText } from '@flotilla/base/schema';
import { type ClusterConfig, type NodeConfig, maxNodes } from './cluster-config.ts';
import { validateConfig } from './validation.ts';

export interface ClusterSize {
  readonly nodes?: number | undefined;
  readonly members?: number | undefined;
}

/**
 * Returns the config with the given number of nodes and store members. The first existing entries are kept, and added
 * entries get automatically chosen ports.
 * @throws OperatingError `CONFIG_INVALID` if the result is invalid
 */
export function withSize(config: ClusterConfig, { nodes, members }: ClusterSize): ClusterConfig {
  const { store, kubelets } = config;
  return validated({
    ...config,
    kubelets: resized(kubelets, nodes, (all) => ({ name: nextName('node', all), port: 0, labels: {}, taints: [] })),
    store: {
      ...store,
      members: resized(store.members, members, (all) => ({ name: nextName('store', all), clientPort: 0, peerPort: 0 })),
    },
  });
}

/**
 * Returns the config with the added nodes appended, except those whose names it already has.
 * @throws OperatingError `CONFIG_INVALID` if the result is invalid
 */
export function withNodes(config: ClusterConfig, added: readonly NodeConfig[]): ClusterConfig {
  const further = added.filter(({ name }) => config.kubelets.every((one) => one.name !== name));
  const kubelets = [...config.kubelets, ...further];
  if (kubelets.length > maxNodes)
    throw new OperatingError('CONFIG_INVALID', `a local cluster has at most ${maxNodes} nodes`);
  return validated({ ...config, kubelets });
}

function resized<T>(entries: readonly T[], length: number | undefined, next: (all: readonly T[]) => T): T[] {
  const all = entries.slice(0, length);
  while (all.length < (length ?? 0)) all.push(next(all));
  return all;
}

export function nextName(prefix: string, entries: readonly { readonly name: string }[]): string {
  for (let number = entries.length + 1; ; number++) {
    if (entries.every(({ name }) => name !== `${prefix}-${number}`)) return `${prefix}-${number}`;
  }
}

function validated(config: ClusterConfig): ClusterConfig {
  const problems: string[] = [];
  validateConfig({ ...config, ports: 'auto' }, (path, message) => problems.push(`${pathText(path)} ${message}`));
  if (problems.length > 0) throw new OperatingError('CONFIG_INVALID', problems.join('\n'));
  return config;
}
