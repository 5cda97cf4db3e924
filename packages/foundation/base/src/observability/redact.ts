/** Removes credentials from other programs' messages before they are logged or written to an object's status. */

/**
 * Replaces every occurrence of each secret in `text` with `***`, including its JSON-escaped, URL-encoded and base64
 * forms. Empty and undefined secrets are ignored.
 */
export function redact(text: string, secrets: readonly (string | undefined)[]): string {
  const spellings = secrets.flatMap((secret = '') => (secret === '' ? [] : spellingsOf(secret)));
  // Replace the longest strings first, because one secret may contain another.
  return spellings.sort((a, b) => b.length - a.length).reduce((rest, one) => rest.replaceAll(one, '***'), text);
}

function spellingsOf(secret: string): string[] {
  const bytes = Buffer.from(secret);
  const quoted = JSON.stringify(secret).slice(1, -1);
  // Also match the trimmed value. A Secret created from a file often ends with a newline, which a message may omit.
  const trimmed = secret.trim() || secret;
  return [...new Set([secret, trimmed, quoted, encodeURIComponent(bytes.toString()), bytes.toString('base64')])];
}
