/** Extra fields of a user in headers: what follows a prefix is the key, in lower case and with escapes. */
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
    // A broken escape is part of the name.
    return key;
  }
}
