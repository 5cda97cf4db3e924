/** `api-servers.json`: the API servers that a machine knows, each as `host:port`, the most recently seen first. */
import { existsSync, readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { followFile } from '@flotilla/base';
import { replaceFile } from './state-directory.ts';

const maxServers = 16;

export function readApiServers(file: string): readonly string[] {
  return parseApiServers(existsSync(file) ? readFileSync(file, 'utf8') : '');
}

/** Returns a function that gives the servers as the file lists them now, and reads the file only after a change. */
export function followApiServers(file: string): () => readonly string[] {
  return followFile(file, parseApiServers);
}

function parseApiServers(text: string): readonly string[] {
  const servers: unknown = text === '' ? [] : JSON.parse(text);
  return Array.isArray(servers) ? servers.filter((server) => typeof server === 'string') : [];
}

/**
 * Puts these servers first. Those that were known before stay behind them: when servers are shut down one by one, the
 * last one may not be the first to return.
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
