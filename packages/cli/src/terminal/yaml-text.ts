/** Formats values as YAML that can't control a terminal. */
import { formatYaml } from '@flotilla/base/format-yaml';
import { escapeControlCharacters } from '@flotilla/base';

export function yamlText(value: unknown): string {
  return escapeControlCharacters(formatYaml(value).replace(/\n$/, ''));
}
