/**
 * Parses and formats the join string, which is the argument of `flotilla join`. It contains everything that a machine
 * needs to find a cluster, and that the machine and the cluster need to trust each other. It never needs quoting in a
 * shell.
 *
 *     flotilla-worker:abcdef.0123456789abcdef@10.0.0.1:6443,10.0.0.2:6443+203.0.113.7:6443/sha256:9f86…
 */
import { OperatingError, isHostAndPort } from '@flotilla/base';

export type MachineRole = 'server' | 'worker';

export interface JoinString {
  readonly role: MachineRole;
  /** The join token, in the form `ID.SECRET`. */
  readonly token: string;
  /** `host:port` of each API server. */
  readonly servers: readonly string[];
  /** The servers' external addresses, for a worker that does not reach their own. They follow a `+`. Absent if none. */
  readonly externalServers?: readonly string[];
  /** The hash of the public key of the cluster's CA, as computed by `publicKeyHash`. */
  readonly caHash: string;
}

const form = /^flotilla-(server|worker):([a-z0-9]{6}\.[a-z0-9]{16,32})@([^/]+)\/(sha256:[0-9a-f]{64})$/;

export function formatJoinString({ role, token, servers, externalServers = [], caHash }: JoinString): string {
  const lists = [servers, externalServers].filter(({ length }) => length > 0);
  return `flotilla-${role}:${token}@${lists.join('+')}/${caHash}`;
}

/**
 * Parses a join string.
 * @throws OperatingError `INVALID_JOIN_STRING` if it is malformed. The message does not quote the string, which
 *   contains a secret.
 */
export function parseJoinString(text: string): JoinString {
  const [, role, token = '', list = '', caHash = ''] = form.exec(text.trim()) ?? [];
  const lists = list.split('+').map((one) => one.split(','));
  const [servers = [], externalServers] = lists;
  if ((role === 'server' || role === 'worker') && lists.length <= 2 && lists.flat().every(isHostAndPort))
    return { role, token, servers, ...(externalServers && { externalServers }), caHash };
  const message =
    'this is not a join string, or it is incomplete: run `flotilla token create` on a server, and copy all that it prints';
  throw new OperatingError('INVALID_JOIN_STRING', message);
}
