/** `removed-nodes`: the nodes of a local cluster's config that `flotilla node remove` has taken out, a name a line. */
import { existsSync, readFileSync } from 'node:fs';
import { type StateDirectory, replaceFile } from './state-directory.ts';

/** Makes a running supervisor read the file again. */
export const removedNodesSignal = 'SIGUSR2';

export function readRemovedNodes({ removedNodes: file }: StateDirectory): readonly string[] {
  return existsSync(file)
    ? readFileSync(file, 'utf8')
        .split('\n')
        .filter((name) => name !== '')
    : [];
}

export function addRemovedNode(state: StateDirectory, name: string): void {
  const names = new Set([...readRemovedNodes(state), name]);
  replaceFile(state.removedNodes, `${[...names].join('\n')}\n`, { flush: true });
}
