/** Rules and pods must read the same path in a request, or a client could reach `/admin` by a rule for `/public`. */

export interface RequestTarget {
  /** The host and port of a target that is a whole URL. */
  readonly authority: string | undefined;
  /** The path without the parts `.` and `..` (RFC 3986, section 5.2.4). */
  readonly path: string;
  /** The query with its `?`, or nothing. */
  readonly query: string;
}

const targetPattern = /^(?:[a-z][a-z\d+.-]*:\/\/([^/?#]*))?([^?#]*)([^#]*)/iu;

export function requestTarget(url: string): RequestTarget {
  const [, authority, path = '', query = ''] = targetPattern.exec(url) ?? [];
  return { authority, path: withoutDots(path || '/'), query };
}

/** Decodes the characters that mean the same with and without an escape: `/%61dmin` is `/admin`, but `%2F` is no slash. */
export function decodeUnreserved(path: string): string {
  return path.replace(/%[\da-f]{2}/giu, (escape) => {
    const character = String.fromCodePoint(Number.parseInt(escape.slice(1), 16));
    return /[\w.~-]/u.test(character) ? character : escape.toUpperCase();
  });
}

function withoutDots(path: string): string {
  if (!/\/(?:\.|%2e)/iu.test(path)) return path;
  const [root = '', ...parts] = path.split('/');
  const kept: string[] = [];
  for (const [index, part] of parts.entries()) {
    const plain = decodeUnreserved(part);
    if (plain === '..') kept.pop();
    if (plain !== '.' && plain !== '..') kept.push(part);
    else if (index === parts.length - 1) kept.push('');
  }
  return [root, ...kept].join('/');
}
