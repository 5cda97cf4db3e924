/** Describes the published ports of a project. */
import type { PublishedPort } from '../index.ts';
import { type ProjectState } from '../project/cluster/project-state.ts';
import { localPortOf } from './session/local-machine.ts';
import { type Session, reportService } from './session/session.ts';

/**
 * Returns each service's published ports as text, by service name. For a local cluster, the default address is 127.0.0.1.
 */
export async function portsIn(state: ProjectState, { isLocal }: Session): Promise<ReadonlyMap<string, string>> {
  async function formatPublishedPort({
    hostIP,
    published: port = 0,
    target,
    protocol = 'TCP',
  }: PublishedPort): Promise<string> {
    const host = hostIP ?? (isLocal ? '127.0.0.1' : '*');
    return `${host.includes(':') ? `[${host}]` : host}:${isLocal ? await localPortOf(port) : port}->${target}/${protocol.toLowerCase()}`;
  }
  const texts = new Map<string, string>();
  for (const [name, { object }] of state) {
    const ports = await Promise.all((object.status?.ports ?? []).map(formatPublishedPort));
    if (ports.length > 0) texts.set(name, ports.join(', '));
  }
  return texts;
}

export async function reportPorts(session: Session, state: ProjectState): Promise<void> {
  for (const [name, ports] of await portsIn(state, session)) reportService(session, name, ports);
}
