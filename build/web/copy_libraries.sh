#!/bin/sh
# Copies what the panel loads of the npm modules here, and their licences, to assets/web/vendor. setup.sh runs it.
set -eu
cd "$(dirname "$0")/node_modules"
vendor=../../../assets/web/vendor
new=$vendor.new

rm -rf "$new"
mkdir -p "$new/novnc/vendor/pako" "$new/xterm" "$new/uplot" "$new/licenses"
cp -r @novnc/novnc/core "$new/novnc"
cp -r @novnc/novnc/vendor/pako/lib "$new/novnc/vendor/pako"
cp @xterm/xterm/lib/xterm.mjs @xterm/xterm/css/xterm.css @xterm/addon-fit/lib/addon-fit.mjs "$new/xterm"
cp uplot/dist/uPlot.esm.js uplot/dist/uPlot.min.css "$new/uplot"

(cd @novnc/novnc && cat LICENSE.txt AUTHORS docs/LICENSE.MPL-2.0 docs/LICENSE.BSD-*) >"$new/licenses/novnc.txt"
cp @novnc/novnc/vendor/pako/LICENSE "$new/licenses/pako.txt"
cp @xterm/xterm/LICENSE "$new/licenses/xterm.txt"
cp @xterm/addon-fit/LICENSE "$new/licenses/xterm-addon-fit.txt"
cp uplot/LICENSE "$new/licenses/uplot.txt"

rm -rf "$vendor"
mv "$new" "$vendor"
