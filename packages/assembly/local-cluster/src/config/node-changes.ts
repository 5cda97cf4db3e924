/**
 * Reads and writes `nodes.json`, which records the nodes that `flotilla node` has added to, stopped in or removed from
 * a local cluster.
 */
import { anyList, anyText, openRecord } from '@flotilla/base/schema';
import type { StateDirectory } from '@flotilla/cluster';
import { readRecord, writeRecord } from '../state/records.ts';
import { type NodeConfig, nodeSchema } from './cluster-config.ts';

export interface NodeChanges {
  readonly added: readonly NodeConfig[];
  readonly stopped: readonly string[];
  readonly removed: readonly string[];
}

const schema = openRecord<NodeChanges>({
  added: anyList(nodeSchema),
  stopped: anyList(anyText),
  removed: anyList(anyText),
});

export const noNodeChanges: NodeChanges = { added: [], stopped: [], removed: [] };

/** The signal that makes a running supervisor reread `nodes.json`. */
export const nodeChangesSignal = 'SIGUSR2';

export function readNodeChanges({ nodeChanges }: StateDirectory): NodeChanges {
  return readRecord(nodeChanges, schema) ?? noNodeChanges;
}

export function writeNodeChanges({ nodeChanges }: StateDirectory, changes: NodeChanges): void {
  writeRecord(nodeChanges, changes);
}
