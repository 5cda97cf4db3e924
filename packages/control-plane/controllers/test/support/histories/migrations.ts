/** The invariant of StorageVersionMigrations, for the randomized history tests. */
import { configMaps, storageVersionMigrations } from '@flotilla/api';
import { all, at, create, deleteOne, differences } from './edits.ts';
import type { Subject } from './history.ts';

export const migrations: Subject = {
  name: 'a StorageVersionMigration succeeds if its resource is served, and fails otherwise',
  controllers: ['storage-version-migrator-controller'],
  nodes: 0,
  arrange: (environment) => create(environment, configMaps, { metadata: at }),
  edits: {
    'create a map': (environment, dice) =>
      create(environment, configMaps, { metadata: { ...at, name: `map-${dice % 4}` } }),
    'delete a map': (environment, dice) => deleteOne(environment, configMaps, dice),
    migrate(environment, dice) {
      const resource = dice % 4 === 0 ? 'unknown' : 'configmaps';
      const metadata = { name: `${resource}-${dice % 3}` };
      return create(environment, storageVersionMigrations, { metadata, spec: { resource: { group: '', resource } } });
    },
    'delete a migration': (environment, dice) => deleteOne(environment, storageVersionMigrations, dice),
  },
  problems: async (environment) =>
    (await all(environment, storageVersionMigrations)).flatMap(({ spec, status }) =>
      differences(
        { state: status?.conditions?.filter((one) => one.status === 'True').map(({ type }) => type) },
        { state: [spec.resource.resource === 'unknown' ? 'Failed' : 'Succeeded'] },
      ),
    ),
};
