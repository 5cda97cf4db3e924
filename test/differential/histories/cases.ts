/** Histories in which Flotilla once differed from Kubernetes, or that wait for a timer which random ones leave out. */
import { deployments, endpoints, jobs, podDisruptionBudgets, pods, replicaSets, services } from '@flotilla/api';
import { type Step, create, endTermination, onPod, remove, setTemplate } from './steps.ts';
import { type History, jobTemplate, selector, templateOf, yearlyCronJob } from './subjects.ts';

const template = templateOf('one');
const deployment = (spec: object): Step => create(deployments, 'web', { spec: { selector, template, ...spec } });

const steps: Record<string, () => readonly Step[]> = {
  'a stray pod under a budget blocks no eviction': () => [
    deployment({ replicas: 3 }),
    create(pods, 'stray', template),
    create(podDisruptionBudgets, 'web', { spec: { selector, maxUnavailable: 1 } }),
    onPod('evict', 1),
  ],
  'terminating pods are counted': () => [deployment({ replicas: 2 }), onPod('terminate slowly', 0), endTermination],
  'a rollout exceeds its deadline': () => [
    deployment({ replicas: 1, minReadySeconds: 1, progressDeadlineSeconds: 3 }),
    setTemplate(deployments, 'web', templateOf('never-ready')),
  ],
  'pods need their ServiceAccount': () => [
    create(replicaSets, 'web', { spec: { selector, template: templateOf('one', { serviceAccountName: 'absent' }) } }),
  ],
  'a CronJob replaces its Job without a warning': () => {
    const { made, run } = yearlyCronJob({ concurrencyPolicy: 'Replace' });
    return [made, run(), onPod('succeed', 0), run()];
  },
  'a Job that succeeds by policy counts no failures': () => {
    const indexed = { completionMode: 'Indexed', completions: 3, parallelism: 3, template: jobTemplate };
    const successPolicy = { rules: [{ succeededIndexes: '0' }] };
    return [create(jobs, 'web', { spec: { ...indexed, successPolicy } }), onPod('succeed', 0)];
  },
  'a Job exceeds its deadline': () => [
    create(jobs, 'web', { spec: { activeDeadlineSeconds: 3, parallelism: 0, template: jobTemplate } }),
  ],
  'handwritten Endpoints go with their Service': () => [
    create(services, 'web', { spec: { ports: [{ port: 80 }] } }),
    create(endpoints, 'web', { subsets: [{ addresses: [{ ip: '192.0.2.1' }], ports: [{ port: 80 }] }] }),
    remove(services, 'web'),
  ],
};

export const cases: readonly History[] = Object.entries(steps).map(([name, stepsIn]) => ({ name, stepsIn }));
