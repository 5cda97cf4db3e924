/** The names of a local cluster outside its project. They derive from its path, so a copy has others. */
import { createHash } from 'node:crypto';
import { realpathSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { type StateDirectory, defaultStateBase } from './state-directory.ts';

/** `flotilla-shop-single-3fa9c1` for `~/shop/.flotilla/single`, which must exist. */
export function contextNameOf(state: Pick<StateDirectory, 'root'>): string {
  const root = realpathSync(state.root);
  const base = dirname(root);
  const project = basename(base) === defaultStateBase ? dirname(base) : base;
  const hash = createHash('sha256').update(root).digest('hex').slice(0, 6);
  const words = ['flotilla', basename(project), basename(root), hash].map((word) => word.slice(0, 20).toLowerCase());
  return words.join('-').replace(/[^a-z0-9]+/g, '-');
}

/** The names of a context's entries in a kubeconfig. All must be unique, because kubectl merges files by them. */
export function kubeconfigNames(contextName: string) {
  // Tilt takes a cluster for production unless its name has one of a few prefixes: docs/decisions/a-cluster-name-for-tilt.md.
  return { contextName, clusterName: `krucible-${contextName}`, user: `flotilla-admin@${contextName}` };
}
