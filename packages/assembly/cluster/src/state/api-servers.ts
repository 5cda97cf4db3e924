/**
 * Writes `api-servers.json`, which lists the API servers known to a machine as `host:port`, with the most
 * recently seen first.
 */
import { isDeepStrictEqual } from 'node:util';
import { replaceFile } from '@flotilla/base/atomic-file';
import { readApiServers } from '@flotilla/api-client/daemon';

const maxServers = 16;

/**
 * Moves or adds these servers to the front of the list. Previously known servers are kept after them, because when
 * servers are shut down one by one, the last one to stop may not be the first to come back.
 */
export function rememberApiServers(file: string, servers: readonly string[]): void {
  const known = readApiServers(file);
  const all = [...new Set([...servers, ...known])].slice(0, maxServers);
  if (!isDeepStrictEqual(all, known)) replaceFile(file, `${JSON.stringify(all)}\n`, { flush: true });
}

/** Removes a server from the list. */
export function forgetApiServer(file: string, server: string): void {
  const others = readApiServers(file).filter((one) => one !== server);
  replaceFile(file, `${JSON.stringify(others)}\n`, { flush: true });
}
