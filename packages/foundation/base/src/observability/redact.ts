/** Removes credentials from the messages of other programs, before we log them or write them to a status. */

/**
 * Replaces each of `secrets` in `text` with `***`: as it is, and as it looks in a quoted string, in a URL and in base64.
 * Empty and undefined secrets are ignored.
 */
export function redact(text: string, secrets: readonly (string | undefined)[]): string {
  const spellings = secrets.flatMap((secret = '') => (secret === '' ? [] : spellingsOf(secret)));
  // The longest go first, since one secret may contain another.
  return spellings.sort((a, b) => b.length - a.length).reduce((rest, one) => rest.replaceAll(one, '***'), text);
}

function spellingsOf(secret: string): string[] {
  const bytes = Buffer.from(secret);
  const quoted = JSON.stringify(secret).slice(1, -1);
  // A file's final newline is often part of a Secret, and a message may quote the value without it.
  const trimmed = secret.trim() || secret;
  return [...new Set([secret, trimmed, quoted, encodeURIComponent(bytes.toString()), bytes.toString('base64')])];
}
