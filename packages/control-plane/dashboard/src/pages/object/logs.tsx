/** The Logs tabs: the log of one container for a pod, and the merged logs of all containers for a workload. */
import type { KubeObject, Pod } from '@flotilla/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { listLogSources } from '../../objects/log-sources.ts';
import { LogView } from '../../parts/log-view.tsx';
import { Notice, Problems, Switch } from '../../parts/marks.tsx';
import { linesPerContainer } from '../../server/container-log.ts';
import { pathTo } from '../../server/discovery.ts';
import { serverUrl } from '../../server/request.ts';
import { useAnswer, useComposeServices } from '../../server/use-answers.ts';
import { removeTerminalEscapes, useLog } from '../../server/use-log.ts';
import { maxContainers, useWorkloadLog } from '../../server/use-workload-log.ts';
import { usePodsOf } from '../../server/use-workloads.ts';
import { useContainerChoice } from './container-choice.tsx';

const maxProblems = 3;

export function PodLogs({ pod }: { readonly pod: Pod }): VNode {
  const { container, choice } = useContainerChoice(pod);
  const [previous, setPrevious] = useState(false);
  const [timestamps, setTimestamps] = useState(false);
  const path = `${pathTo(pod)}/log?container=${container}&previous=${previous}&timestamps=${timestamps}`;
  const reading = useLog(path);
  return (
    <LogView
      lines={(reading.value ?? []).map((text) => ({ text }))}
      controls={
        <>
          {choice}
          <Switch label="Before the last restart" onChange={setPrevious} />
          <Switch label="Timestamps" onChange={setTimestamps} />
        </>
      }
      notices={<Problems readings={[reading]} />}
      footer={
        <a href={serverUrl(path).href} download={`${pod.metadata.name}-${container}.log`}>
          Download
        </a>
      }
    />
  );
}

export function WorkloadLogs({ workload }: { readonly workload: KubeObject }): VNode {
  const { pods, readings } = usePodsOf(workload);
  const [container, setContainer] = useState('');
  const [timestamps, setTimestamps] = useState(false);
  const all = listLogSources(pods);
  const names = new Set(['', ...all.map((source) => source.container).sort(), container]);
  const choice = (
    <select aria-label="Container" value={container} onChange={(event) => setContainer(event.currentTarget.value)}>
      {[...names].map((name) => (
        <option key={name} value={name}>
          {name || 'All containers'}
        </option>
      ))}
    </select>
  );
  const sources = container ? all.filter((source) => source.container === container) : all;
  const { lines, problems } = useWorkloadLog(sources, container);
  const isEmpty = sources.length === 0 && lines.length === 0 && readings.every(({ value }) => value !== undefined);
  const notices = [
    ...(isEmpty ? ['There is no log, because this workload has no container that has started.'] : []),
    ...(sources.length > maxContainers ? [`Only ${maxContainers} of ${sources.length} containers are shown.`] : []),
    ...problems.slice(0, maxProblems),
    ...(problems.length > maxProblems ? [`${problems.length - maxProblems} more logs can't be read.`] : []),
  ];
  return (
    <LogView
      lines={timestamps ? lines.map((line) => ({ ...line, text: `${line.time} ${line.text}` })) : lines}
      controls={
        <>
          {choice}
          <Switch label="Timestamps" onChange={setTimestamps} />
        </>
      }
      notices={
        <>
          <Problems readings={readings} />
          {notices.map((notice) => (
            <Notice key={notice} tone="waiting">
              {notice}
            </Notice>
          ))}
        </>
      }
      footer={<small>Up to {linesPerContainer} lines of each container</small>}
    />
  );
}

/** Shows `flotilla compose logs` for a service of a Compose project, and the logs of its pods for any other. */
export function ServiceLogs({ service }: { readonly service: KubeObject }): VNode {
  const { namespace } = service.metadata;
  const [timestamps, setTimestamps] = useState(false);
  const { reading: listing, find } = useComposeServices(namespace, true);
  const found = find(service);
  // The log of a stopped replica does not grow, and reading it takes a temporary pod.
  const pace = found?.replicas.some(({ Pod }) => Pod !== '') ? 'often' : 'once';
  const reading = useAnswer('compose-logs', found && { namespace, name: found.name, pace });
  if (!found && (listing.value ?? listing.problem)) return <WorkloadLogs workload={service} />;
  const lines = reading.value?.map(({ source, time, text }) => ({
    source,
    text: `${timestamps ? `${time} ` : ''}${removeTerminalEscapes(text)}\n`,
  }));
  return (
    <LogView
      lines={lines ?? []}
      controls={<Switch label="Timestamps" onChange={setTimestamps} />}
      notices={<Problems readings={[reading]} />}
      footer={
        <small>{(lines ?? reading.problem) ? `Up to ${linesPerContainer} lines of each replica` : 'Reading…'}</small>
      }
    />
  );
}
