/**
 * Records and restores the machine's IP forwarding setting. The pod network enables forwarding, but a machine that was
 * not a router before must not remain one after `flotilla leave`.
 */
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readJson, writeJson } from '@flotilla/linux';

/**
 * The file that records the settings from before Flotilla enabled forwarding. It is in /run because a reboot resets the
 * sysctls too.
 */
const noteFile = '/run/flotilla-forwarding.json';
const sysctls = '/proc/sys/net/ipv4';

interface BeforeForwarding {
  readonly links: readonly string[];
  /**
   * The earlier value of `accept_redirects`. It is saved because the kernel overwrites this sysctl whenever forwarding
   * is switched on or off.
   */
  readonly acceptsRedirects: boolean;
}

const isNote = (value: unknown): value is BeforeForwarding =>
  Array.isArray((value as Partial<BeforeForwarding> | null)?.links);
const isOn = (name: string): boolean => readFileSync(join(sysctls, name), 'utf8').trim() !== '0';
const listLinks = (): readonly string[] => readdirSync(join(sysctls, 'conf'));

/**
 * Records the current network settings if IP forwarding is off, so that `restoreForwarding` can undo the change. Call
 * it before the node starts.
 */
export function noteForwarding(): void {
  if (isOn('ip_forward') || existsSync(noteFile)) return;
  const before: BeforeForwarding = { links: listLinks(), acceptsRedirects: isOn('conf/all/accept_redirects') };
  writeJson(noteFile, before);
}

/**
 * Disables IP forwarding if Flotilla enabled it, unless other software may now depend on it. Call it after the pods'
 * network interfaces have been removed.
 * @returns a message for the user if forwarding stays enabled because of new network interfaces
 */
export function restoreForwarding(): string | undefined {
  const before = readJson(noteFile, isNote);
  if (!before) return undefined;
  // A new interface may belong to Docker or a VPN, which found forwarding enabled and silently relies on it. Pod
  // interfaces are ignored, because they may still be in the process of being removed.
  const newLinks = listLinks().filter(
    (link) => !before.links.includes(link) && !/^(pod[0-9a-f]{8}|veth.*)$/.test(link),
  );
  const staysOn = newLinks.length > 0 || isForwardingConfigured();
  if (!staysOn && isOn('ip_forward')) {
    writeFileSync(join(sysctls, 'ip_forward'), '0');
    // `conf/default/accept_redirects` is checked too, because a firewall that was enabled after Flotilla's setup
    // disables ICMP redirects there, and they must then stay disabled.
    const acceptsRedirects = before.acceptsRedirects && isOn('conf/default/accept_redirects');
    writeFileSync(join(sysctls, 'conf/all/accept_redirects'), acceptsRedirects ? '1' : '0');
  }
  rmSync(noteFile);
  return newLinks.length === 0
    ? undefined
    : `IP forwarding stays on, because ${newLinks.join(', ')} may need it: \`sysctl -w net.ipv4.ip_forward=0\` turns it off`;
}

function isForwardingConfigured(): boolean {
  const folder = '/etc/sysctl.d';
  const parts = existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : [];
  return ['/etc/sysctl.conf', '/etc/ufw/sysctl.conf', ...parts].some(
    (file) =>
      existsSync(file) && /^\s*net.ipv4.(ip_forward|conf.all.forwarding)\s*=\s*1/m.test(readFileSync(file, 'utf8')),
  );
}
