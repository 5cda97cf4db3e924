/** The Markdown building blocks that all generated reference pages share. */
import type { OptionTable } from '@flotilla/base';

export const code = (text: string): string => `\`${text}\``;

/** Escapes the characters of a help text that Markdown would interpret. Code spans in the text are kept. */
export const escapeText = (text: string): string =>
  text.replace(/`[^`]*`|[*_<>[\]\\]/g, (match) => (match.length > 1 ? match : `\\${match}`));

/** Converts a phrase from a help text to a Markdown sentence. A first word such as `kubeconfig.yaml` or `gRPC` keeps its case. */
export function sentence(phrase: string): string {
  const text = escapeText(phrase).replace(/^(?!containerd|restic|etcd|kube)[a-z](?=[a-z']*([ ,;:]|$))/, (letter) =>
    letter.toUpperCase(),
  );
  return text.endsWith('.') ? text : `${text}.`;
}

/** Formats the list item for a flag or a key. Empty sentences are left out. */
export const listItem = (term: string, ...sentences: readonly string[]): string =>
  `- ${code(term)}: ${sentences.filter((one) => one !== '').join(' ')}`;

/** Returns the sentence that states an option's default, or an empty string if the option has no default. */
export function defaultSentence({ default: value = '' }: OptionTable[string]): string {
  return String(value) === '' ? '' : `Default: ${code(String(value))}.`;
}

/** Joins the blocks of a page, below its title and a note that the page is generated. Empty blocks are left out. */
export function page(title: string, blocks: readonly string[]): string {
  const note = '<!-- `make docs` generates this page with the code in tools/reference/. Do not edit it. -->';
  return `${[`# ${title}`, note, ...blocks].filter((block) => block !== '').join('\n\n')}\n`;
}
