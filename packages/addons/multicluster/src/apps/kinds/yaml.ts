/** This file parses the YAML in overrides and in rendered Helm charts. */
import { kubernetesYaml } from '@flotilla/base';
import { parseAllDocuments } from 'yaml';

/**
 * Parses a YAML stream, and returns the value of each document.
 * @throws Error if the text has a syntax error
 */
export function parseYaml(text: string): readonly unknown[] {
  return parseAllDocuments(text, { ...kubernetesYaml, uniqueKeys: false, prettyErrors: false }).map((document) => {
    if (document.errors[0]) throw document.errors[0];
    return document.toJS() as unknown;
  });
}
