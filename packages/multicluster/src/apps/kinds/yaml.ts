/** YAML as Kubernetes and Helm read it: version 1.1, in which `0644` is octal, but with dates and times left as strings. */
import { type Tags, parseAllDocuments } from 'yaml';

const customTags = (tags: Tags): Tags =>
  tags.filter((tag) => typeof tag === 'string' || !(tag.tag.endsWith(':timestamp') || tag.format === 'TIME'));

/** The values of all documents. @throws Error for a syntax error */
export function parseYaml(text: string): readonly unknown[] {
  return parseAllDocuments(text, { version: '1.1', customTags, uniqueKeys: false, prettyErrors: false }).map(
    (document) => {
      if (document.errors[0]) throw document.errors[0];
      return document.toJS() as unknown;
    },
  );
}
