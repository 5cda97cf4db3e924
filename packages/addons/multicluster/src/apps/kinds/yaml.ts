/** This file parses the YAML in overrides and in rendered Helm charts. */
import { parseYamlStream } from '@flotilla/base/parse-yaml';

/**
 * Parses a YAML stream, and returns the value of each document.
 * @throws Error if the text has a syntax error
 */
export function parseYaml(text: string): readonly unknown[] {
  return parseYamlStream(text, { allowsRepeatedKeys: true }).map(({ value }) => value);
}
