/** Tests the rows that Compose commands list, their formats, and the selection of the services that they concern. */
import { exited, running, scriptSession, service, toState } from '../support/scripted-session.ts';
import { imageHealthcheckCondition } from '@flotilla/api';
import t from 'tap';
import { listImages } from '../../dist/compose/images.js';
import { listReplicas } from '@flotilla/compose/commands/replica-rows';
import { port, ps } from '../../dist/compose/ps.js';
import { formatRows } from '../../dist/terminal/row-format.js';
import { findOrphanServices, isStopped } from '@flotilla/compose/commands/session/selection';
import { container } from '../support/compose.ts';

void t.test('a stopped replica is listed with its ID and its node, and without a pod', async (t) => {
  const task = { image: 'web:1', retention: { nodes: { 1: 'n' } } };
  const stopped = service('web', 'Stopped', [], { stopped: true, replicas: 2, replicaName: 'shop-web', task });
  const common = { Service: 'web', Image: 'web:1', Ports: '', ID: true, Pod: '' };
  t.strictSame(
    listReplicas(toState(stopped)).map((row) => ({ ...row, ID: /^[\da-f]+$/.test(row.ID) })),
    [
      { ...common, Name: 'shop-web-1', Node: 'n', State: 'exited', Status: 'Stopped', ExitCode: -1 },
      { ...common, Name: 'shop-web-2', Node: '', State: 'created', Status: 'Created' },
    ],
  );
});

void t.test(
  "a replica's status says why it is being created, and whether its image's health check passes",
  async (t) => {
    const checked = (status: string) => ({ ...running, conditions: [{ type: imageHealthcheckCondition, status }] });
    for (const [status, expected] of [
      [
        container({ waiting: { reason: 'ContainerCreating', message: 'no volume' } }),
        'created ContainerCreating: no volume',
      ],
      [container({ waiting: { reason: 'ContainerCreating' } }), 'created ContainerCreating'],
      [container({ waiting: { reason: 'ErrImagePull', message: 'denied' } }), 'created ErrImagePull'],
      [checked('True'), 'running Up (healthy)'],
      [checked('False'), 'running Up'],
    ] as const) {
      const [row] = listReplicas(toState(service('web', 'Running', [status])));
      t.equal(`${row?.State} ${row?.Status}`, expected);
    }
  },
);

void t.test('compose ps and port show the ports of a remote cluster at all addresses', async (t) => {
  const ports = [{ target: 80, published: 8080 }];
  const state = [service('web', 'Running', [running], {}, { ports }), service('job', 'Completed', [exited(0)])];
  const { session, lines } = scriptSession(state);
  await ps(session, { status: ['exited'], filter: 'status=running', format: '{{.Name}} {{.Ports}} {{.Publishers}}' });
  await port({ ...session, services: ['web'] }, 80, { protocol: 'tcp' });
  const publisher = '{"URL":"0.0.0.0","TargetPort":80,"PublishedPort":8080,"Protocol":"tcp"}';
  t.strictSame(lines, [`web-1 *:8080->80/tcp [${publisher}]`, 'job-1  []', '0.0.0.0:8080']);
});

void t.test('compose port falls back to a container of compose run', async (t) => {
  const job = service(
    'job',
    'Running',
    [running],
    { oneOff: { service: 'web' } },
    { ports: [{ target: 80, published: 81 }] },
  );
  const { session, lines } = scriptSession([job], { services: ['web'] });
  await port(session, 80, { protocol: 'tcp' });
  t.strictSame(lines, ['0.0.0.0:81']);
  const message = 'service web does not publish port 81/tcp: it publishes *:81->80/tcp';
  await t.rejects(port(session, 81, { protocol: 'tcp' }), { code: 'COMPOSE_NOT_UP', message });
});

void t.test(
  "compose images prefers the ID of the image that a replica runs to that of the service's tag",
  async (t) => {
    const pods = [container({}, { imageID: 'web@old' }), undefined, {}, { containerStatuses: [] }];
    const { session, lines } = scriptSession([service('web', 'Running', pods), service('db', 'Running', [{}])]);
    const ids: Record<string, string> = { 'web@old': 'sha256:old', 'web:1': 'sha256:new' };
    await listImages(session, { quiet: true, format: 'table' }, { idOf: async (name: string) => ids[name] } as never);
    t.strictSame(lines, ['old', 'new']);
  },
);

void t.test("formatRows fills in Docker's templates, and refuses the rest of Go's syntax", async (t) => {
  const format = (text: string) => formatRows([{ Name: 'a', Count: 2 }], text, ['Name']);
  for (const [text, expected] of Object.entries({
    '{{ .Name }}={{  json  .Name  }}': 'a="a"',
    '{{json .}}': '{"Name":"a","Count":2}',
    'a table {{.Count}}': 'a table 2',
    'tables {{.Count}}': 'tables 2',
    'table   {{.Count}}': 'COUNT\n2',
  }))
    t.strictSame(format(text), [expected], text);
  const code = 'INVALID_OPTIONS';
  for (const text of ['yaml', '{{.Name}} {{upper .Name}}'])
    t.throws(() => format(text), {
      code,
      message: `--format takes table, json, or a template of {{.Field}} and {{json .Field}}, not ${text}`,
    });
  t.throws(() => format('{{.toString}}'), { code, message: '--format: toString is not one of Name, Count' });
});

void t.test('a service is stopped only if its phase is final and all of its pods have finished', async (t) => {
  for (const phase of ['Stopped', 'Completed', 'Failed', 'Running']) {
    const answers = [[], [exited(0), running]].map((pods) => isStopped(service('a', phase, pods)));
    t.strictSame(answers, [phase !== 'Running', false], phase);
  }
  t.equal(isStopped(undefined), false);
});

void t.test('a container of compose run is an orphan once it has exited, unless it has --rm', async (t) => {
  const state = toState(
    ...['enabled', 'disabled', 'gone'].map((name) => service(name, 'Running')),
    service('busy', 'Running', [running], { oneOff: {} }),
    service('done', 'Completed', [exited(0)], { oneOff: {} }),
    service('rm', 'Completed', [exited(0)], { oneOff: { removeAfterSeconds: 5 } }),
  );
  const project = { services: { enabled: {} }, disabledServices: { disabled: {} } };
  t.strictSame(findOrphanServices(project as never, state), ['gone', 'done']);
});
