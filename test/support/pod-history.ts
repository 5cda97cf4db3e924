/**
 * A record of every pod that was created in a cluster. It comes from a watch on the store itself, so it includes
 * short-lived pods that a cache or a list could miss.
 */
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import type { Cluster, Teardown } from './cluster.ts';

export interface PodHistory {
  /** The keys (`NAMESPACE/NAME`) of the pods created so far, in order. A name that was used twice appears twice. */
  readonly created: readonly string[];
  /** Returns the store revision up to which the history is complete. */
  readonly revision: () => number;
  /** Resolves once the history includes every change made before this call. */
  catchUp(): Promise<void>;
}

const prefix = '/registry/pods/';

export async function watchPods(t: Teardown, cluster: Cluster): Promise<PodHistory> {
  const client = createEtcdClient(cluster.store);
  t.teardown(() => client.close());
  const { header } = await client.kv.range({ key: prefix });
  const created: string[] = [];
  let revision = header.revision;
  let waiters: (() => void)[] = [];

  const follow = async (): Promise<void> => {
    const watch = client.watch({ ...prefixRange('/'), startRevision: header.revision + 1 });
    for await (const batch of watch) {
      if (batch.type === 'events') {
        for (const { type, kv } of batch.events) {
          const key = Buffer.from(kv.key).toString();
          if (type === 'put' && kv.version === 1 && key.startsWith(prefix)) created.push(key.slice(prefix.length));
        }
      }
      revision = Math.max(revision, batch.revision);
      for (const wake of waiters.splice(0)) wake();
    }
  };
  follow().catch((error: unknown) => {
    throw error;
  });

  return {
    created,
    revision: () => revision,
    async catchUp() {
      // Write a marker key. Watch events arrive in order, so once the marker's revision has been seen, all earlier
      // changes have been seen too.
      const { header: written } = await client.kv.put({ key: '/flotilla-e2e/mark', value: '' });
      while (revision < written.revision) await new Promise<void>((resolve) => waiters.push(resolve));
    },
  };
}
