/**
 * Each hub renews a Lease that lists the child clusters whose tunnels are connected to it. Other hubs use these Leases
 * to find out where to relay a request for a child, and the leading controller uses them to find out which children are
 * alive. A Lease counts as live only while updates to it are being observed, so clocks on different machines are never
 * compared.
 */
import { type Annotation, hubLabel, leases, microTimestamp } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import type { Clock, Logger, TaskGroup } from '@flotilla/base';
import { systemNamespace as namespace } from '../clusters/names.ts';
import { heartbeatMs } from '../tunnel/tunnel.ts';

export interface Presence {
  /** The `host:port` of the API server in front of this hub. */
  readonly server: string;
  /** The dedicated namespaces of the child clusters that are connected to this hub. */
  readonly children: ReadonlySet<string>;
}

/** The namespaces of the child clusters that are connected to the hub. */
const childrenAnnotation = 'flotilla.dev/children' satisfies Annotation<{
  on: 'Lease';
  namespace: 'clusternet-system';
  value: 'list';
  writer: 'administrator';
  isPublic: false;
}>;
const leaseMs = 3 * heartbeatMs;
const forgetMs = 24 * 60 * 60_000;

export async function publishPresence(
  client: ApiClient,
  { server, children }: Presence,
  { identity, clock, signal }: { readonly identity: string; readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  const annotations = { [childrenAnnotation]: [...children].join() };
  const metadata = { namespace, name: `hub-${identity}`, labels: { [hubLabel]: '' }, annotations };
  const spec = {
    holderIdentity: server,
    leaseDurationSeconds: leaseMs / 1_000,
    renewTime: microTimestamp(clock.wallMs()),
  };
  const body = { apiVersion: leases.apiVersion, kind: leases.kind, metadata, spec };
  await client
    .resource(leases)
    .patch(metadata, { type: 'application/apply-patch+yaml', body, force: true }, { signal });
}

export interface Hubs {
  /** Returns the hubs that have renewed their Lease recently, the most recently renewed first. */
  alive(): readonly Presence[];
  /** Returns the API server addresses of all hubs, except hubs that have been down for a day or more. */
  servers(): readonly string[];
}

export function followHubs(
  client: ApiClient,
  { group, clock, logger }: { readonly group: TaskGroup; readonly clock: Clock; readonly logger: Logger },
): Hubs {
  const informer = createInformer(client, leases, { namespace, labelSelector: hubLabel, clock, logger });
  const seen = new Map<string, Presence & { readonly atMs: number }>();
  informer.onChange({
    updated(_, { metadata, spec }) {
      const children = new Set(metadata.annotations?.[childrenAnnotation]?.split(','));
      seen.set(metadata.name, { server: spec?.holderIdentity ?? '', children, atMs: clock.monotonicMs() });
    },
    deleted: ({ metadata }) => seen.delete(metadata.name),
  });
  informer.start(group);
  return {
    alive: () =>
      [...seen.values()].filter(({ atMs }) => clock.monotonicMs() - atMs < leaseMs).sort((a, b) => b.atMs - a.atMs),
    servers: () =>
      informer
        .list()
        .filter(({ spec }) => clock.wallMs() - Date.parse(spec?.renewTime ?? '') < forgetMs)
        .flatMap(({ spec }) => spec?.holderIdentity ?? [])
        .sort(),
  };
}
