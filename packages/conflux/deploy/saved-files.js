// Keeps the files that an operator's commands write. Those commands run in the directory of a release, which a later deploy deletes.

import { FILES } from './layout.js'

/**
 * Returns a script that moves the files which were created in a release after the file `stamp`. It overwrites nothing, and prints
 * each new place to standard error.
 *
 * @param {string} release the directory @param {string} stamp absolute, or within the release
 */
export const rescueFiles = (release, stamp) => `(
    cd -P ${release}
    [ -e ${stamp} ] || exit 0
    find . -name node_modules -prune -o -type f -cnewer ${stamp} ! -name .node ! -name '.conflux-*.part' -exec sh -ec '
      for file; do
        target=${FILES}/\${file##*/}
        while [ -e "$target" ]; do target=$target.new; done
        install -d -m 700 -o conflux -g conflux ${FILES}
        mv "$file" "$target"
        echo "\${file#./} is now $target on $(cat /etc/conflux/id), where no deploy or purge deletes it" >&2
      done' sh {} +
  )`
