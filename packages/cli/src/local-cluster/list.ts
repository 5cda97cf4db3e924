/** Implements `flotilla list`, which lists the user's local clusters from all projects. */
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { jsonText, shellWord, textTable } from '@flotilla/base';
import { type StateDirectory, projectMarker, readRunning } from '@flotilla/cluster';
import { kubeconfigContextName, listedClusters, projectOfCluster, clusterUserService } from '@flotilla/local-cluster';
import { ownCommand, stateFlag } from '../cluster-choice/hints.ts';
import { localClusters } from '../cluster-choice/project.ts';

export interface ListFlags {
  readonly stateDir: string;
  readonly output?: 'json';
}

const orphanAdvice =
  'The project of an orphaned cluster is gone. If it was renamed, `up` there adopts the cluster. To remove one with its volumes:';

export function listText({ stateDir, output }: ListFlags): string {
  const states = [...localClusters(stateDir), ...listedClusters()];
  const clusters = [...new Map(states.map((state) => [realpathSync(state.root), state])).values()]
    .map(describe)
    .toSorted(
      (a, b) => (a.project ?? a.stateDir).localeCompare(b.project ?? b.stateDir) || a.name.localeCompare(b.name),
    );
  if (output === 'json') return jsonText(clusters, 2);
  if (clusters.length === 0) return `No clusters. \`${ownCommand} up\` creates one.`;
  const table = textTable([
    ['NAME', 'STATUS', 'NODES', 'SERVICE', 'CONTEXT', 'PROJECT', 'STATE-DIR'],
    ...clusters.map((one) => [
      one.name,
      one.orphaned ? `${one.status},orphaned` : one.status,
      String(one.nodes ?? '-'),
      one.service ? 'yes' : 'no',
      one.context,
      one.project ?? '-',
      one.stateDir,
    ]),
  ]);
  const removals = clusters
    .filter(({ orphaned }) => orphaned)
    .map((one) => `    ${ownCommand} destroy ${shellWord(one.name)}${stateFlag(one.stateDir)}`);
  return removals.length === 0 ? table : [table, '', orphanAdvice, ...removals].join('\n');
}

function describe(state: StateDirectory) {
  const running = readRunning(state.running);
  const base = dirname(state.root);
  const project = projectOfCluster(state)?.path ?? (basename(base) === projectMarker ? dirname(base) : undefined);
  const phase = running?.ready === true ? 'up' : 'starting';
  return {
    name: basename(state.root),
    status: running ? phase : 'down',
    nodes: running?.processes.filter(({ component }) => component === 'kubelet').length,
    service: existsSync(clusterUserService(state).file),
    context: kubeconfigContextName(state),
    project,
    orphaned: project !== undefined && !existsSync(project),
    stateDir: base,
    kubeconfig: state.kubeconfig,
  };
}
