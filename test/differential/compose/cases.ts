/** The fixed histories, which also demonstrate the differences that test/differential/accepted.md accepts. */
import { type History, compose } from './history.ts';

const up = compose('up -d');

export const cases: Readonly<Record<string, History>> = {
  'a restart keeps the hostname': { services: { db: { named: true } }, steps: [up, compose('restart')] },
  "an image that can't be pulled leaves the service running": {
    services: { db: {} },
    steps: [up, { type: 'edit', service: 'db', change: { image: 'absent' } }, up],
  },
  'a crash after a build keeps the image and the files': {
    services: { db: { image: 'built', restart: 'always' } },
    steps: [up, { type: 'moveTag', to: 'two' }, compose('build'), { type: 'crash', service: 'db', exitCode: 3 }],
  },
  'a stopped replica keeps its log': { services: { db: {} }, steps: [up, compose('stop')] },
  "an unhealthy replica's port is published": { services: { db: { health: 'unhealthy', port: 0 } }, steps: [up] },
  'a changed service is not started if its dependency fails': {
    services: { migrate: {}, db: { dependsOn: 'migrate' } },
    steps: [up, { type: 'edit', service: 'migrate', change: { exitCode: 3 } }, compose('up -d --force-recreate')],
  },
  'restart does not need a removed dependency, but start does': {
    services: { migrate: {}, db: { dependsOn: 'migrate' } },
    steps: [compose('restart'), up, compose('rm -f'), compose('restart'), compose('start'), compose('start migrate')],
  },
  'scale recreates a changed service': {
    services: { web: { anonymous: true } },
    steps: [up, { type: 'edit', service: 'web', change: { value: 'x' } }, compose('scale web=2')],
  },
  "a dependency's completion does not abort the service that gives the exit code": {
    services: { migrate: {}, check: { dependsOn: 'migrate', exitCode: 3 } },
    steps: [
      compose('up --exit-code-from check check'),
      compose('up --exit-code-from check --abort-on-container-failure'),
    ],
  },
  'a second up fails if a dependency fails': {
    services: { migrate: {}, check: { dependsOn: 'migrate' } },
    steps: [compose('up'), { type: 'edit', service: 'migrate', change: { exitCode: 3 } }, compose('up')],
  },
};
