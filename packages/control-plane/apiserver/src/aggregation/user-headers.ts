/** Builds the `X-Remote-*` headers with which a front proxy passes the caller's identity to an aggregated server. */
import type { FrontProxySettings } from '@flotilla/wire';
import type { User } from '../request/user.ts';

/** The characters that need no escaping in a header name. `%` is excluded because it starts an escape sequence. */
const plain = /^[!#$&'*+.^_`|~0-9A-Za-z-]$/;

export function userHeaders({ name, uid = '', groups, extra = {} }: User): Readonly<Record<string, string[]>> {
  const extraHeaders = Object.entries(extra).map(
    ([key, values]) => [`x-remote-extra-${escaped(key)}`, values] as const,
  );
  return Object.fromEntries(
    [
      ['x-remote-user', [name]] as const,
      ...(uid === '' ? [] : [['x-remote-uid', [uid]] as const]),
      ['x-remote-group', groups] as const,
      ...extraHeaders,
    ].map(([header, values]) => [header, values.map(inUtf8)]),
  );
}

/**
 * Returns true if aggregated servers read the user's identity from this header. Those servers use the same header names
 * as `settings`, which they read from a ConfigMap.
 */
export function namesUser(header: string, settings: FrontProxySettings): boolean {
  const { usernameHeaders, uidHeaders, groupHeaders, extraHeaderPrefixes } = settings;
  return (
    [usernameHeaders, uidHeaders, groupHeaders].some((names) => names.includes(header)) ||
    extraHeaderPrefixes.some((prefix) => header.startsWith(prefix))
  );
}

function escaped(key: string): string {
  return [...Buffer.from(key)]
    .map((byte) => {
      const character = String.fromCharCode(byte);
      return plain.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
    })
    .join('');
}

/**
 * Returns a string with one character for each UTF-8 byte of the value, because Node.js writes each character of a
 * header as one byte.
 */
function inUtf8(value: string): string {
  return Buffer.from(value).toString('latin1');
}
