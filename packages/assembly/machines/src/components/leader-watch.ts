/**
 * This component watches the servers whose scheduler or controller manager leads. When such a server falls silent, it
 * revokes the leases of those two components, so that standbys take over before the leases expire.
 */
import { type Clock, type Logger, type TaskGroup, createTaskGroup, repeat } from '@flotilla/base';
import { type AdminClients, type Component, type StoreTlsFiles, requireProvided } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import type { Member } from '@flotilla/store-client';
import {
  type Candidate,
  candidateKeys,
  readCandidates,
  revokeCandidacy,
  serversToWatch,
} from '../failover/candidates.ts';
import { knock } from '../failover/knock.ts';
import { untilSilent } from '../failover/silence.ts';

export interface LeaderWatchOptions {
  readonly nodeName: string;
  readonly tls: StoreTlsFiles | undefined;
  /** One port of each process that a server runs besides its store member. */
  readonly ports: readonly number[];
  /** How long a server that has been responding quickly may be silent. */
  readonly silenceMs: number;
}

interface Watching extends LeaderWatchOptions {
  readonly admin: Pick<AdminClients, 'etcd'>;
  readonly clock: Clock;
  readonly logger: Logger;
}

const restartWatchMs = 1_000;

export const leaderWatch: Component<LeaderWatchOptions> = {
  start(options, context) {
    const admin = requireProvided(context.shared.admin, "the administrator's client");
    const group = createTaskGroup();
    const watching = { ...options, admin, clock: context.clock, logger: context.logger() };
    group.run('leader watch', () => followLeaders(watching, group));
    return Promise.resolve(group);
  },
};

/** Keeps one task in the group for each server that this server has to watch. */
async function followLeaders(watching: Watching, group: TaskGroup): Promise<void> {
  const { admin, nodeName, clock, logger } = watching;
  const { signal } = group;
  const watches = new Map<string, { readonly parity: number; readonly end: AbortController }>();
  const reconcile = async (): Promise<void> => {
    const wanted = serversToWatch(await readCandidates(admin.etcd, signal), nodeName);
    for (const [name, { parity, end }] of watches) if (wanted.get(name) !== parity && watches.delete(name)) end.abort();
    if (wanted.size === watches.size) return;
    for (const member of await admin.etcd.cluster.memberList({ signal })) {
      const parity = wanted.get(member.name);
      if (parity === undefined || watches.has(member.name) || signal.aborted) continue;
      const end = new AbortController();
      watches.set(member.name, { parity, end });
      group.run(`watch of ${member.name}`, () => watchServer(member, { ...watching, parity }, end.signal));
    }
  };
  const follow = async (): Promise<void> => {
    for await (const _ of admin.etcd.watch({ ...candidateKeys, startsOver: true, signal })) await reconcile();
  };
  const warning = { logger, message: 'failed to follow the leaders' };
  await repeat(follow, { clock, signal, periodMs: restartWatchMs, warning });
  for (const { end } of watches.values()) end.abort();
}

function watchServer(
  { name, clientUrls }: Member,
  watching: Watching & { readonly parity: number },
  signal: AbortSignal,
): Promise<void> {
  const { admin, tls, ports, silenceMs, parity, clock, logger } = watching;
  const round = async (): Promise<void> => {
    const { hostname: host } = new URL(clientUrls[0] ?? '');
    const member = openStoreClient({ endpoints: clientUrls, tls });
    let candidates: readonly Candidate[] = [];
    await untilSilent({
      ping: () => member.maintenance.status(undefined),
      knock: (ended) => ports.map((port) => knock({ host, port }, ended)),
      confirmQuorum: async () => (candidates = await readCandidates(admin.etcd, signal)),
      onHeard: () => logger.info('watching a leading server', { server: name }),
      silenceMs,
      parity,
      clock,
      signal,
    }).finally(() => member.close());
    const silent = candidates.filter(({ server }) => server === name);
    if (signal.aborted || silent.length === 0) return;
    const elections = silent.map(({ election }) => election).join();
    logger.warn('a leading server is silent; ending its terms', { server: name, elections });
    await Promise.all(silent.map(({ lease }) => revokeCandidacy(admin.etcd, lease, signal)));
  };
  const warning = { logger, message: 'failed to watch a leading server', fields: { server: name } };
  return repeat(round, { clock, signal, periodMs: restartWatchMs, warning });
}
