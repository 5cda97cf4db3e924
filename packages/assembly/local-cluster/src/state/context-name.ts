/** The names of a local cluster in kubeconfigs and services. They derive from the path of its project or its `--state-dir`. */
import { createHash } from 'node:crypto';
import { realpathSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { type StateDirectory, projectMarker } from '@flotilla/cluster';
import { pathInProject } from './project-records.ts';

/** `flotilla-shop-single-3fa9c1` for the cluster `single` of the project `~/shop`. Its state must exist. */
export function kubeconfigContextName(state: Pick<StateDirectory, 'root'>): string {
  const root = pathInProject(state) ?? realpathSync(state.root);
  const base = dirname(root);
  const project = basename(base) === projectMarker ? dirname(base) : base;
  const hash = createHash('sha256').update(root).digest('hex').slice(0, 6);
  const words = ['flotilla', basename(project), basename(root), hash].map((word) => word.slice(0, 20).toLowerCase());
  return words.join('-').replace(/[^a-z0-9]+/g, '-');
}

/** The names of a context's entries in a kubeconfig. All must be unique, because kubectl merges files by them. */
export function kubeconfigNames(contextName: string) {
  // Tilt takes a cluster for production unless its name has one of a few prefixes: docs/decisions/a-cluster-name-for-tilt.md.
  return { contextName, clusterName: `krucible-${contextName}`, user: `flotilla-admin@${contextName}` };
}
