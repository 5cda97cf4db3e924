/** Reads the current leader of each leader election from an API server. */
import type { ElectionReport, ElectionStatus } from '@flotilla/api';
import { openRestConnection, readText } from '@flotilla/api-client/rest';
import { type Clock, OperatingError, repeat } from '@flotilla/base';
import { prefixRange } from '@flotilla/store-client';
import type { AdminClients } from '../manager/component.ts';

export interface ElectionReader {
  /**
   * Returns the status of all leader elections, or an empty list if the API server is not Flotilla's.
   * @throws OperatingError `API_UNREACHABLE` if the server cannot be reached, or `ELECTIONS_UNREADABLE` if it returns
   *   an error
   */
  readonly read: (signal: AbortSignal) => Promise<readonly ElectionStatus[]>;
  readonly close: () => void;
}

export function openElectionReader(access: AdminClients['access']): ElectionReader {
  const connection = openRestConnection({ ...access, userAgent: 'flotilla' });
  return {
    async read(signal) {
      const response = await connection.send({ method: 'GET', path: '/flotilla/elections', signal });
      const text = await readText(connection.server, response);
      if (response.statusCode === 200) return (JSON.parse(text) as ElectionReport).elections;
      if (response.statusCode === 404) return [];
      const status = `${response.statusCode} ${response.statusMessage}`;
      throw new OperatingError('ELECTIONS_UNREADABLE', `failed to get /flotilla/elections: ${status}`);
    },
    close: () => connection.close(),
  };
}

/** Reads the status of all leader elections once, over a temporary connection. */
export function readElections(access: AdminClients['access'], signal: AbortSignal): Promise<readonly ElectionStatus[]> {
  const reader = openElectionReader(access);
  return reader.read(signal).finally(reader.close);
}

interface FollowOptions {
  /** Called when a candidate joins, leaves or disconnects from a fenced leader election. */
  readonly onChange: () => void;
  readonly clock: Clock;
  /** Stops the watch. It must be aborted before `close` is called. */
  readonly signal: AbortSignal;
}

/**
 * Returns an election reader for a long-running program. It calls `onChange` when the elections should be read again,
 * and picks up the administrator's renewed certificates.
 */
export function followElections(
  admin: AdminClients,
  { onChange, clock, signal }: FollowOptions,
): { readonly read: ElectionReader['read']; close(): Promise<void> } {
  let { access } = admin;
  let reader = openElectionReader(access);
  const watch = async (): Promise<void> => {
    try {
      for await (const { type } of admin.etcd.watch({ ...prefixRange('/flotilla/'), signal })) {
        if (type === 'events') onChange();
      }
    } catch (error) {
      // The watch failed because of a compaction or because the client was replaced. Report a change, since one may
      // have been missed.
      if (!(error instanceof Error)) throw error;
      onChange();
    }
  };
  const watching = repeat(watch, { clock, signal, periodMs: 1_000 });
  return {
    read(limited) {
      if (access !== admin.access) {
        reader.close();
        ({ access } = admin);
        reader = openElectionReader(access);
      }
      return reader.read(limited);
    },
    async close() {
      reader.close();
      await watching;
    },
  };
}
