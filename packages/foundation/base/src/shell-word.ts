/**
 * Quotes text for a shell. Every value in a command that Flotilla prints or runs in a shell goes through this module,
 * because a tenant can give an object a name such as `a$(reboot)`. The lint rule `quoted-command` checks that.
 */

/** Returns text as one word that means the same in POSIX shells and in fish, with quotes only if it needs them. */
export function shellWord(value: string | number): string {
  const text = String(value);
  return /^[\w./-][\w./,:=@-]*$/.test(text) ? text : shellQuote(text);
}

/** Like `shellWord`, but always quotes. A backslash is put outside the quotes, because fish interprets it inside. */
export function shellQuote(text: string): string {
  return `'${text.replace(/['\\]/g, String.raw`'\$&'`)}'`;
}
