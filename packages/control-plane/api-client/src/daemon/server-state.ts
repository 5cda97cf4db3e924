/** Reads what a machine's state directory says about the cluster's API servers. */
import { existsSync, readFileSync } from 'node:fs';
import { followFile } from '@flotilla/base';

/** The names of the files with the machine's own record, and with the `host:port` of each known API server. */
export const serverStateFiles = {
  machine: 'machine.json',
  apiServers: 'api-servers.json',
  storePki: 'pki/store',
} as const;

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

export function splitHostPort(server: string): { readonly host: string; readonly port: number } {
  const colon = server.lastIndexOf(':');
  return { host: server.slice(0, colon).replace(/^\[(.*)\]$/, '$1'), port: Number(server.slice(colon + 1)) };
}
