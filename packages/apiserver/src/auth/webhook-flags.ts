/** The settings that the flags of both webhooks share: a kubeconfig, and the version of reviews. */
import { messageOf } from '@flotilla/base';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import { type ReviewVersion, type ReviewWebhookSettings, reviewVersions } from '../egress/review-webhook.ts';

export interface WebhookFlags {
  /** The path of the kubeconfig. */
  readonly file: string;
  readonly version: string;
  /** For messages, such as `authentication webhook`. */
  readonly role: string;
}

/** Returns undefined when the flags are wrong, and adds the error to the problems. */
export async function webhookSettings(
  { file, version, role }: WebhookFlags,
  problems: string[],
): Promise<ReviewWebhookSettings | undefined> {
  if (!isVersion(version)) {
    const known = reviewVersions.map((one) => JSON.stringify(one)).join(', ');
    problems.push(`unsupported ${role} version ${JSON.stringify(version)}, supported versions are ${known}`);
    return undefined;
  }
  try {
    const server = await loadKubeconfig(file);
    if (!URL.canParse(server.server)) throw new Error(`kubeconfig ${file}: its server must be a URL`);
    return { server, version };
  } catch (error) {
    problems.push(messageOf(error));
    return undefined;
  }
}

function isVersion(version: string): version is ReviewVersion {
  return reviewVersions.some((known) => known === version);
}
