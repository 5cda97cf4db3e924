/** `nodes.json`: how `flotilla node` has changed the nodes of a local cluster's config. */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import * as v from 'valibot';
import { readRecord, writeRecord } from '../state/records.ts';
import type { StateDirectory } from '../../../cluster/src/state/state-directory.ts';
import { nodeSchema } from './cluster-config.ts';

const schema = v.object({ added: v.array(nodeSchema), stopped: v.array(v.string()), removed: v.array(v.string()) });

export type NodeChanges = Readonly<v.InferOutput<typeof schema>>;

export const noNodeChanges: NodeChanges = { added: [], stopped: [], removed: [] };

/** Makes a running supervisor read the file again. */
export const nodeChangesSignal = 'SIGUSR2';

export function readNodeChanges({ nodeChanges, removedNodes }: StateDirectory): NodeChanges {
  const removed = existsSync(removedNodes) ? readFileSync(removedNodes, 'utf8').match(/\S+/g) : undefined;
  return readRecord(nodeChanges, schema) ?? { ...noNodeChanges, removed: removed ?? [] };
}

export function writeNodeChanges({ nodeChanges, removedNodes }: StateDirectory, changes: NodeChanges): void {
  writeRecord(nodeChanges, changes);
  rmSync(removedNodes, { force: true });
}
