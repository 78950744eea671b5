// Converts dropped or selected items to files with relative paths.

/** A file to upload. An empty folder is an empty blob whose path ends in `/`. */
export interface UploadSource {
  path: string;
  file: Blob;
}

/** Returns the files of an `<input type="file">`, with their relative paths if a folder was selected. */
export function selectedFiles(files: FileList | null): UploadSource[] {
  return Array.from(files ?? [], (file) => ({ path: file.webkitRelativePath || file.name, file }));
}

/**
 * Recursively collects the dropped files. Call it during the drop event, because browsers clear `data` afterwards.
 * Rejects with the path of any unreadable entry, so that a folder is never silently uploaded in part.
 */
export async function droppedFiles(
  data: DataTransfer,
  onProgress: (count: number) => void,
): Promise<UploadSource[]> {
  const items = Array.from(data.items, (item) => ({
    entry: item.webkitGetAsEntry(),
    file: item.getAsFile(),
  }));
  const files: UploadSource[] = [];
  const add = (source: UploadSource) => onProgress(files.push(source));
  for (const { entry, file } of items) {
    if (entry?.isDirectory) await walk(entry, entry.name, add);
    else if (file) add({ path: file.name, file });
  }
  return files;
}

async function walk(
  entry: FileSystemEntry,
  path: string,
  add: (source: UploadSource) => void,
): Promise<void> {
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
  // A reader returns entries in batches (100 in Chromium), followed by an empty batch.
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  const next = () => read<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
  let children = await next();
  if (children.length === 0) add({ path: `${path}/`, file: new Blob() });
  for (; children.length > 0; children = await next()) {
    for (const child of children) await walk(child, `${path}/${child.name}`, add);
  }
}
