/** Parses Flotilla's own configs, which follow YAML 1.2. */
import { type ConfigDocument, parseConfig } from '@flotilla/base/config-file';
import { coreScalars } from '@flotilla/base/parse-yaml';

/** @throws OperatingError `CONFIG_INVALID` if the text is not valid YAML */
export function parseConfigDocument(source: string, file: string): ConfigDocument {
  return parseConfig(source, { file, code: 'CONFIG_INVALID', scalars: coreScalars });
}
