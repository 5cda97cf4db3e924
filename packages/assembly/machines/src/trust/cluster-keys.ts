/** Implements the client side of the exchange in which a joining server trades its token for the cluster's keys. */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join as joinPath } from 'node:path';
import { serverTokens } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { type StateDirectory, clusterKeyFiles, writeKeyFile } from '@flotilla/cluster';
import { isUnavailableStatus, serverUnavailable } from '../retry.ts';
import type { ClusterInfo } from './cluster-info.ts';
import { tokenRejected } from './discovery.ts';
import { nameTaken } from './enrollment.ts';
import { httpsCall } from './https-call.ts';
import type { JoinString } from './join-string.ts';

export interface KeysRequest extends ClusterInfo {
  readonly join: JoinString;
  readonly nodeName: string;
  readonly state: StateDirectory;
  /**
   * The file that holds this machine's random secret, to which the join token is bound at its first use. The file is
   * created if it is missing. Default: a file in `state.pki`.
   */
  readonly claimFile?: string;
  readonly signal: AbortSignal;
}

/**
 * Exchanges a server token for the cluster's keys, and writes them into `state.pki`. The token becomes bound to the
 * secret in `claimFile`, so the call can be repeated as long as that file exists.
 * @throws OperatingError `TOKEN_REJECTED`, `NODE_NAME_TAKEN`, `KEYS_UNAVAILABLE`, `SERVER_UNAVAILABLE`
 */
export async function fetchClusterKeys({
  server,
  authority,
  join,
  nodeName,
  state,
  claimFile = joinPath(state.pki, 'server-token.claim'),
  signal,
}: KeysRequest): Promise<void> {
  const file = (name: string): string => joinPath(state.pki, name);
  if (existsSync(file('ca.key')) && readFileSync(file('ca.crt'), 'utf8') === authority) return;
  if (!existsSync(claimFile)) await writeKeyFile(claimFile, randomBytes(32).toString('hex'));
  const post = { token: join.token, body: { node: nodeName, claim: readFileSync(claimFile, 'utf8') } };
  const { status, body } = await httpsCall({ url: server + serverTokens.path, authority, post, signal });
  if (status === 401) throw tokenRejected();
  if (status === 409) throw nameTaken(nodeName);
  if (status === 403) {
    const advice = 'a server token admits one machine: run `flotilla token create --role server` for another';
    throw new OperatingError('TOKEN_REJECTED', `${String(body['message'])}; ${advice}`);
  }
  if (status !== 200) {
    const code = isUnavailableStatus(status) ? serverUnavailable : 'KEYS_UNAVAILABLE';
    throw new OperatingError(code, `${server} answers ${status}: ${String(body['message'])}`);
  }
  for (const name of clusterKeyFiles) {
    const text = body[name];
    if (typeof text === 'string') await writeKeyFile(file(name), text);
  }
}
