/**
 * Parses and normalizes the target of an HTTP request. Ingress rules and pods must see the same path. Otherwise a
 * client could reach `/admin` through a rule for `/public`.
 */

export interface RequestTarget {
  /** The host and port, if the request target is an absolute URL. */
  readonly authority: string | undefined;
  /** The path, with the segments `.` and `..` resolved (RFC 3986, section 5.2.4). */
  readonly path: string;
  /** The query including its leading `?`, or an empty string. */
  readonly query: string;
}

const targetPattern = /^(?:[a-z][a-z\d+.-]*:\/\/([^/?#]*))?([^?#]*)([^#]*)/iu;

export function requestTarget(url: string): RequestTarget {
  const [, authority, path = '', query = ''] = targetPattern.exec(url) ?? [];
  return { authority, path: withoutDots(path || '/'), query };
}

/**
 * Decodes the percent-escapes of unreserved characters, which mean the same either way: `/%61dmin` becomes `/admin`,
 * but `%2F` stays encoded.
 */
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
