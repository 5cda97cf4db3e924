/** The list of the generated pages and JSON Schemas in docs/reference/. */
import { fileURLToPath } from 'node:url';
import { commandsPage, componentsPage } from './commands.ts';
import { metadataKeysPage } from './metadata-keys.ts';
import { clusterConfigPage, componentConfigsPage, jsonSchemaFiles, machineConfigPage } from './configs.ts';

export const referenceDirectory = fileURLToPath(new URL('../../docs/reference/', import.meta.url));

/** Returns the content of each page by its file name. The result does not depend on the machine or the user. */
export async function generatePages(): Promise<Readonly<Record<string, string>>> {
  return {
    'cluster-config.md': clusterConfigPage(),
    'commands.md': commandsPage(),
    'component-configs.md': componentConfigsPage(),
    'components.md': await componentsPage(),
    'labels-and-annotations.md': metadataKeysPage(),
    'machine-config.md': machineConfigPage(),
    ...jsonSchemaFiles(),
  };
}
