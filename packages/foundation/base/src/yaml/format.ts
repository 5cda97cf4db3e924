/** Formats values as YAML that means the same to every parser. It also runs in a browser. */
import { Document, type Node, type ToStringOptions, visit } from 'yaml';

/**
 * Matches text that only double quotes preserve. A block that begins with a blank line loses its spaces or is rejected,
 * and YAML 1.1 takes the two separators for line breaks.
 */
const fragileText = /^\s[^]*\n|[\u2028\u2029]/;

/** Formats a parsed or assembled document, without folding long lines. */
export function formatYamlDocument(document: Document<Node, boolean>, options: ToStringOptions = {}): string {
  visit(document, {
    Scalar(_, node) {
      if (typeof node.value === 'string' && fragileText.test(node.value)) node.type = 'QUOTE_DOUBLE';
    },
  });
  return document.toString({ lineWidth: 0, doubleQuotedAsJSON: true, ...options });
}

/** Formats a value as YAML 1.1, which Kubernetes reads. Strings such as `0440` and `yes` need quotes in that version. */
export function formatYaml(value: unknown, { sortsKeys = false } = {}): string {
  const options = { compat: 'yaml-1.1', aliasDuplicateObjects: false, sortMapEntries: sortsKeys };
  const document = new Document(value, options);
  visit(document, {
    Scalar(_, node) {
      // Without quotes, this is YAML's merge key.
      if (node.value === '<<') node.type = 'QUOTE_DOUBLE';
    },
  });
  return formatYamlDocument(document);
}
