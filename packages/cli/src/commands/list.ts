/** `flotilla list`: the user's local clusters, wherever they are. */
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import {
  type StateDirectory,
  contextNameOf,
  listedClusters,
  readRunning,
  serviceOf,
  stateDirectory,
} from '@flotilla/cluster';
import { ownCommand } from '../terminal/hints.ts';
import { localClusters } from '../terminal/project.ts';
import { textTable } from '../terminal/text-table.ts';

export interface ListFlags {
  readonly stateDir: string;
  readonly output?: 'json';
}

export function listText({ stateDir, output }: ListFlags): string {
  const states = [...localClusters(stateDir).map((name) => stateDirectory(name, stateDir)), ...listedClusters()];
  const clusters = [...new Map(states.map((state) => [realpathSync(state.root), state])).values()]
    .toSorted((a, b) => a.root.localeCompare(b.root))
    .map(describe);
  if (output === 'json') return JSON.stringify(clusters, undefined, 2);
  if (clusters.length === 0) return `No clusters. \`${ownCommand} up\` creates one.`;
  return textTable([
    ['NAME', 'STATUS', 'NODES', 'SERVICE', 'CONTEXT', 'STATE-DIR'],
    ...clusters.map((one) => [
      one.name,
      one.status,
      String(one.nodes ?? '-'),
      one.service ? 'yes' : 'no',
      one.context,
      one.stateDir,
    ]),
  ]);
}

function describe(state: StateDirectory) {
  const running = readRunning(state.running);
  const phase = running?.ready === true ? 'up' : 'starting';
  return {
    name: basename(state.root),
    status: running ? phase : 'down',
    nodes: running?.processes.filter(({ component }) => component === 'kubelet').length,
    service: existsSync(serviceOf(state).file),
    context: contextNameOf(state),
    stateDir: dirname(state.root),
    kubeconfig: state.kubeconfig,
  };
}
