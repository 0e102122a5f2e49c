#!/bin/sh
# Runs before the .deb or .rpm package is removed or upgraded. On removal, dpkg passes "remove" and rpm passes 0.
# The user and the data in /var/lib/station are kept.
set -e

case "$1" in
remove | 0)
  if [ -d /run/systemd/system ]; then
    systemctl disable --now station.service
  fi
  ;;
esac
