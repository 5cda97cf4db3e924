/**
 * A user's extra fields in headers. The key is the rest of the header name after a prefix, in lower case and
 * percent-encoded.
 */
export type DistinctHeaders = Readonly<Record<string, readonly string[] | undefined>>;

/** @param prefixes in lower case */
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
    // An invalid escape is taken literally.
    return key;
  }
}
