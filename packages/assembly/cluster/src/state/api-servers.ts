/**
 * Reads and writes `api-servers.json`, which lists the API servers known to a machine as `host:port`, with the most
 * recently seen first.
 */
import { existsSync, readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { followFile } from '@flotilla/base';
import { replaceFile } from './state-directory.ts';

const maxServers = 16;

export function readApiServers(file: string): readonly string[] {
  return parseApiServers(existsSync(file) ? readFileSync(file, 'utf8') : '');
}

/** Returns a function that returns the current list of API servers. The file is reread only when it has changed. */
export function followApiServers(file: string): () => readonly string[] {
  return followFile(file, parseApiServers);
}

function parseApiServers(text: string): readonly string[] {
  const servers: unknown = text === '' ? [] : JSON.parse(text);
  return Array.isArray(servers) ? servers.filter((server) => typeof server === 'string') : [];
}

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

export function splitHostPort(server: string): { readonly host: string; readonly port: number } {
  const colon = server.lastIndexOf(':');
  return { host: server.slice(0, colon), port: Number(server.slice(colon + 1)) };
}
