/**
 * Requires the `create` permission when a server-side apply or an update creates a missing object, because such a
 * request was only authorized for `patch` or `update`. Kubernetes checks this in its request handlers rather than in a
 * plugin.
 */
import { type AdmissionPlugin, type Allows, admissionRejection } from '../plugin.ts';

export function creationRight(allows: Allows): AdmissionPlugin {
  return {
    name: 'CreationRight',
    async validate(attributes) {
      const { isCreatedByUpdate, user, resource, namespace, name } = attributes;
      if (isCreatedByUpdate !== true || (await allows(user, { verb: 'create', ...resource, namespace, name }))) return;
      const [who, what, group] = [user.name, resource.resource, resource.group].map((text) => JSON.stringify(text));
      throw admissionRejection(attributes, `User ${who} cannot create resource ${what} in API group ${group}`);
    },
  };
}
