/** Reads the YAML of overrides and of rendered charts. */
import { kubernetesYaml } from '@flotilla/base';
import { parseAllDocuments } from 'yaml';

/** The values of all documents. @throws Error for a syntax error */
export function parseYaml(text: string): readonly unknown[] {
  return parseAllDocuments(text, { ...kubernetesYaml, uniqueKeys: false, prettyErrors: false }).map((document) => {
    if (document.errors[0]) throw document.errors[0];
    return document.toJS() as unknown;
  });
}
