/** Formats values as YAML that means the same to every parser, and can't control a terminal. */
import { Document, visit } from 'yaml';
import { escapeControlCharacters } from './text-table.ts';

/** Formats a value as YAML 1.1, which kubectl parses. Strings such as `0440` and `yes` need quotes in that version. */
export function yamlText(value: unknown): string {
  const document = new Document(value, { compat: 'yaml-1.1', aliasDuplicateObjects: false });
  visit(document, {
    Scalar(_, node) {
      // YAML 1.1 takes these separators for line breaks, and only double quotes allow escapes.
      if (typeof node.value === 'string' && /[\u2028\u2029]/.test(node.value)) node.type = 'QUOTE_DOUBLE';
    },
  });
  return escapeControlCharacters(document.toString({ lineWidth: 0 }).replace(/\n$/, ''));
}
