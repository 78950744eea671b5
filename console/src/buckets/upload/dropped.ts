// Turns what was dropped or chosen into files with their relative paths.

/** A file to upload. An empty folder is an empty blob whose path ends in `/`. */
export interface Picked {
  path: string;
  file: Blob;
}

/** The files of an `<input type="file">`, with their folders if a folder was chosen. */
export function chosenFiles(files: FileList | null): Picked[] {
  return Array.from(files ?? [], (file) => ({ path: file.webkitRelativePath || file.name, file }));
}

/**
 * Everything below what was dropped. Call it within the drop event: browsers empty `data` afterwards.
 * Rejects, naming the path, if anything cannot be read, so that no folder is uploaded in part unnoticed.
 */
export async function droppedFiles(data: DataTransfer, found: (count: number) => void): Promise<Picked[]> {
  const items = Array.from(data.items, (item) => ({
    entry: item.webkitGetAsEntry(),
    file: item.getAsFile(),
  }));
  const picked: Picked[] = [];
  const add = (one: Picked) => found(picked.push(one));
  for (const { entry, file } of items) {
    if (entry?.isDirectory) await walk(entry, entry.name, add);
    else if (file) add({ path: file.name, file });
  }
  return picked;
}

async function walk(entry: FileSystemEntry, path: string, add: (one: Picked) => void): Promise<void> {
  const read = <T>(call: (resolve: (value: T) => void, reject: (error: Error) => void) => void) =>
    new Promise<T>(call).catch((error: Error) => {
      throw new Error(`Nothing was uploaded, because “${path}” cannot be read: ${error.message}`);
    });
  if (entry.isFile) {
    add({
      path,
      file: await read<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject)),
    });
    return;
  }
  // A reader gives some entries at a time (Chromium: 100), and none at the end.
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  const next = () => read<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
  let children = await next();
  if (children.length === 0) add({ path: `${path}/`, file: new Blob() });
  for (; children.length > 0; children = await next()) {
    for (const child of children) await walk(child, `${path}/${child.name}`, add);
  }
}
