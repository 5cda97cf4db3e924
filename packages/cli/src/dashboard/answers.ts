/**
 * Answers the dashboard's questions with the code of `flotilla why`, `volume list`, `compose ps` and `compose logs`, so
 * that a page and a command never disagree. Each answer has the permissions of the dashboard's kubeconfig.
 */
import { type DashboardAnswers, pods } from '@flotilla/api';
import { isWaitingSilently } from '@flotilla/api/explanations';
import { type ApiClient, type KubeconfigOptions, isForbidden, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, createTaskGroup, errorMessageOf, systemClock } from '@flotilla/base';
import { withClient } from '../cluster-choice/with-client.ts';

interface Question {
  readonly kubeconfig: string;
  readonly api: ApiClient;
  readonly access: KubeconfigOptions;
  /** Empty for all namespaces. */
  readonly namespace: string;
  readonly name: string;
  readonly signal: AbortSignal;
}

const logLimits = { linesPerReplica: 1_000, lineCharacters: 10_000 };

// Each answer loads its code when it is first asked for, because the proxy also runs in the supervisor of `flotilla up`.
const answers: { readonly [Name in keyof DashboardAnswers]: (asked: Question) => Promise<DashboardAnswers[Name]> } = {
  async why({ name, ...asked }) {
    const { whyPod } = await import('../scheduling/why.ts');
    return whyPod({ ...asked, pod: name, configFile: undefined });
  },
  async waits({ api, namespace, signal }) {
    const { items } = await api
      .resource(pods)
      .list({ namespace: namespace || undefined, fieldSelector: 'spec.nodeName=', signal });
    if (!items.some(isWaitingSilently)) return [];
    return [...(await (await import('@flotilla/scheduler')).explainWaits(api, signal))];
  },
  async claim({ api, signal, namespace, name }) {
    const [{ listClaims }, { describeClaim }] = await Promise.all([
      import('@flotilla/volumes'),
      import('../terminal/claim-row.ts'),
    ]);
    return (await listClaims({ api, signal, clock: systemClock }, { namespace, name, measures: true })).map(
      describeClaim,
    );
  },
  async 'claim-deletion'({ api, signal, namespace, name }) {
    const { describeClaimDeletion } = await import('@flotilla/volumes');
    return describeClaimDeletion({ api, signal, clock: systemClock }, { namespace, name });
  },
  'compose-ps': listComposeServices,
  'compose-logs': readComposeLogs,
};

const isKnown = (name: string): name is keyof DashboardAnswers => Object.hasOwn(answers, name);

/** Returns the HTTP status and the JSON body for a question such as `why?namespace=shop&name=web`. Never rejects. */
export async function answerDashboard(
  question: string,
  { kubeconfig, signal }: Pick<Question, 'kubeconfig' | 'signal'>,
): Promise<{ readonly status: number; readonly body: unknown }> {
  const [topic = '', query] = question.split('?');
  if (!isKnown(topic)) return { status: 400, body: { message: `There is no answer to "${topic}".` } };
  const { namespace = '', name = '' } = Object.fromEntries(new URLSearchParams(query));
  try {
    const body = await withClient<unknown>(kubeconfig, (api, access) =>
      answers[topic]({ kubeconfig, api, access, namespace, name, signal }),
    );
    return { status: 200, body };
  } catch (error) {
    return { status: isForbidden(error) ? 403 : 502, body: { message: errorMessageOf(error) } };
  }
}

async function listComposeServices({ api, namespace, signal }: Question): Promise<DashboardAnswers['compose-ps']> {
  const [{ stackServices }, { listMountedClaims, readState }, { listReplicas }] = await Promise.all([
    import('@flotilla/compose'),
    import('@flotilla/compose/project'),
    import('@flotilla/compose/commands/replica-rows'),
  ]);
  const all = namespace ? undefined : await unlessNotFound(api.resource(stackServices).list({ signal }));
  const projects = new Set(namespace ? [namespace] : all?.items.map(({ metadata }) => metadata.namespace ?? ''));
  const states = await Promise.all([...projects].map((project) => readState({ api, namespace: project })));
  return states
    .flatMap((state) => [...state])
    .map(([name, service]) => ({
      uid: service.object.metadata.uid,
      name,
      claims: listMountedClaims(service),
      replicas: listReplicas(new Map([[name, service]])).map((row) => ({
        ...row,
        container: service.pods.find(({ metadata }) => metadata.name === row.Pod)?.status?.containerStatuses?.[0],
      })),
    }));
}

async function readComposeLogs({ name, ...asked }: Question): Promise<DashboardAnswers['compose-logs']> {
  const { logs } = await import('@flotilla/compose/commands/logs');
  const lines: DashboardAnswers['compose-logs'][number][] = [];
  const warnings: string[] = [];
  const print = (line: string): void => {
    // The part of a line that follows a carriage return has no timestamp.
    const [, source = '', time = lines.at(-1)?.time ?? '', text = line] =
      /^(\S+) +\| (?:(\d{4}-\S+) )?(.*)/s.exec(line) ?? [];
    lines.push({ source, time, text: text.slice(0, logLimits.lineCharacters) });
  };
  const group = createTaskGroup();
  const close = (): void => void group.close();
  asked.signal.addEventListener('abort', close);
  const project = { services: {}, files: [] };
  const session = { ...asked, services: [name], project, projectFlags: {}, env: {}, group, print };
  const flags = { tail: String(logLimits.linesPerReplica), timestamps: true, color: false };
  await logs({ ...session, report: (warning) => void warnings.push(warning) }, flags).finally(close);
  if (lines.length === 0 && warnings.length > 0) throw new OperatingError('COMPOSE_FAILED', warnings.join('; '));
  return lines.sort((one, other) => Date.parse(one.time) - Date.parse(other.time));
}
