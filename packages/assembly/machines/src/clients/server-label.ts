/** Marks the Nodes of servers. A kubelet may not give its own Node this label, so `init` and `join` do. */
import { nodes, serverLabel } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { type MachineRecord, waitUntil } from '@flotilla/cluster';
import { withClients } from './clients.ts';
import type { MachineContext } from '../context.ts';

/** Labels this machine's Node as soon as it has registered. Does nothing on a worker. */
export async function labelServer(record: MachineRecord, context: MachineContext): Promise<void> {
  if (record.role !== 'server') return;
  const { nodeName: name } = record;
  const patch = {
    type: 'application/merge-patch+json',
    body: { metadata: { labels: { [serverLabel]: '' } } },
  } as const;
  await waitUntil(context, () =>
    withClients(context, record, async ({ api }) => {
      const node = await unlessNotFound(api.resource(nodes).patch({ name }, patch, { signal: context.signal }));
      return node ? undefined : `node ${name} has not registered`;
    }),
  );
}
