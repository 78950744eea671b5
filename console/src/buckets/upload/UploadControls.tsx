// The ways to begin an upload: two buttons, and dropping anywhere on the page.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { sessionState } from "../../api/session";
import { plural } from "../../format";
import { Button, Icon, Name, toastError } from "../../ui";
import { chosenFiles, droppedFiles } from "./dropped";
import { upload } from "./queue";

interface Props {
  bucket: string;
  folder: string;
}

export function UploadControls({ bucket, folder }: Props) {
  const files = useRef<HTMLInputElement>(null);
  const directory = useRef<HTMLInputElement>(null);
  const chosen = ({ currentTarget: input }: { currentTarget: HTMLInputElement }) => {
    upload(bucket, folder, chosenFiles(input.files));
    // Or choosing the same file again would be no change.
    input.value = "";
  };
  return (
    <>
      <Button onClick={() => directory.current?.click()}>Upload folder</Button>
      <Button kind="primary" icon="upload" onClick={() => files.current?.click()}>
        Upload files
      </Button>
      <input ref={files} type="file" hidden multiple onChange={chosen} />
      <input ref={directory} type="file" hidden {...{ webkitdirectory: true }} onChange={chosen} />
      <DropZone bucket={bucket} folder={folder} />
    </>
  );
}

function DropZone({ bucket, folder }: Props) {
  // Each element that the pointer crosses is entered before the last one is left.
  const [entered, setEntered] = useState(0);
  const [found, setFound] = useState(0);
  useLayoutEffect(() => {
    const controller = new AbortController();
    const on = (
      name: "dragenter" | "dragover" | "dragleave" | "drop",
      act?: (data: DataTransfer) => void,
    ) => {
      const listener = (event: DragEvent) => {
        if (!event.dataTransfer?.types.includes("Files")) return;
        event.preventDefault();
        // Behind the sign-in page this one is only hidden.
        if (sessionState.value.phase === "active") act?.(event.dataTransfer);
      };
      addEventListener(name, listener, { signal: controller.signal });
    };
    on("dragenter", () => setEntered((count) => count + 1));
    on("dragleave", () => setEntered((count) => Math.max(0, count - 1)));
    on("dragover");
    on("drop", async (data) => {
      setEntered(0);
      await droppedFiles(data, setFound).then((files) => upload(bucket, folder, files), toastError);
      setFound(0);
    });
    return () => controller.abort();
  }, [bucket, folder]);
  if (!entered && !found) return null;
  return (
    <div class="uploads-drop">
      <Icon name="upload" />
      {entered ? (
        <p>
          Drop to upload to <Name value={`${bucket}/${folder}`} />
        </p>
      ) : (
        <p>Reading folders: {plural(found, "file")} so far</p>
      )}
    </div>
  );
}
