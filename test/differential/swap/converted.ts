/**
 * Tests that the manifests from `flotilla compose convert` run on an upstream Kubernetes cluster that has no Flotilla
 * component.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { allReal } from './cells.ts';
import { repositoryFile, startMixedCluster } from './cluster.ts';
import { createChecks } from './workload.ts';

const project = `
name: plain
x-common: &common {image: "${busyboxImage}", networks: [back]}
services:
  my_db:
    <<: *common
    restart: always
    container_name: database
    command: httpd -f -p 5000 -h /srv
    secrets: [{source: word, target: /srv/word}]
    configs: [{source: motd, target: /srv/motd}]
    healthcheck: {test: "wget -qO /dev/null localhost:5000/word", interval: 1s}
    ports: ["8100:5000"]
    mem_limit: 64m
  client:
    <<: *common
    command: sh -c 'until wget -qO- database:5000/word database:5000/motd; do sleep 1; done 2>/dev/null'
networks: {back: }
secrets: {word: {environment: WORD}}
configs: {motd: {content: hello}}`;

export async function runConverted(t: Test): Promise<void> {
  const cluster = await startMixedCluster(t, { ...allReal, ingress: undefined });
  const { sh, plane } = cluster;
  const file = join(plane.hosts.directory, 'compose.yaml');
  writeFileSync(file, project);
  const apply =
    'WORD="sesame " flotilla compose -f "$1" convert | kubectl apply --validate=strict --warnings-as-errors -f -';
  await sh(apply, file);
  const log = () => sh('kubectl logs -n plain -l compose.flotilla.dev/service=client');
  await createChecks(t, cluster).gives(
    'a job reads a secret and a config by name and undeclared port',
    log,
    'sesame hello',
  );
  t.match(
    await sh(apply, repositoryFile('examples/compose/compose.yaml')),
    'deployment.apps/db created',
    'the example is valid',
  );
}
