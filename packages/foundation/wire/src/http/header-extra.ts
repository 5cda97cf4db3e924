/**
 * Reads a user's `extra` attributes from request headers such as `X-Remote-Extra-*`. The part of the header name after
 * the prefix is the attribute's key, in lower case and percent-encoded.
 */
export type DistinctHeaders = Readonly<Record<string, readonly string[] | undefined>>;

/**
 * Returns the `extra` attributes from all headers whose names start with one of the prefixes.
 * @param prefixes the header name prefixes, in lower case
 */
export function headerExtra(
  headers: DistinctHeaders,
  prefixes: readonly string[],
): Readonly<Record<string, readonly string[]>> {
  const fields = new Map<string, readonly string[]>();
  for (const prefix of prefixes) {
    for (const [name, values = []] of Object.entries(headers)) {
      if (!name.startsWith(prefix)) continue;
      const key = unescaped(name.slice(prefix.length));
      fields.set(key, [...(fields.get(key) ?? []), ...values]);
    }
  }
  return Object.fromEntries(fields);
}

function unescaped(key: string): string {
  try {
    return decodeURIComponent(key);
  } catch {
    // A key with invalid percent-encoding is used as it is.
    return key;
  }
}
