/** Indexes which nodes have each container image, and the size of the image on each node. */
import type { ContainerImage } from '@flotilla/api';

export class ImageIndex {
  /** Maps an image name to the rows of the nodes that have the image, and each row to the image's size in bytes. */
  readonly #nodes = new Map<string, Map<number, number>>();
  readonly #ofRow = new Map<number, readonly string[]>();

  set(row: number, images: readonly ContainerImage[] | undefined): void {
    for (const name of this.#ofRow.get(row) ?? []) {
      const nodes = this.#nodes.get(name);
      nodes?.delete(row);
      if (nodes?.size === 0) this.#nodes.delete(name);
    }
    this.#ofRow.delete(row);
    if (!images || images.length === 0) return;
    const names: string[] = [];
    for (const image of images) {
      for (const name of image.names ?? []) {
        names.push(name);
        const nodes = this.#nodes.get(name) ?? new Map<number, number>();
        this.#nodes.set(name, nodes.set(row, image.sizeBytes ?? 0));
      }
    }
    this.#ofRow.set(row, names);
  }

  /**
   * Returns a map from node row to image size in bytes for the nodes that have the image, or undefined if no node has
   * it.
   */
  nodesWith(name: string): ReadonlyMap<number, number> | undefined {
    return this.#nodes.get(name);
  }
}
