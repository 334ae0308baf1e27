"""A plugin that keeps Nuitka from sorting all modules three times for each module, which takes minutes with thousands.

The result of the compilation is the same. Remove the plugin when a new release of Nuitka is as fast without it.
"""

import functools

from nuitka.code_generation import LoaderCodes
from nuitka.plugins.PluginBase import NuitkaPluginBase


class SortModulesOnce(NuitkaPluginBase):
    plugin_name = "sort-modules-once"

    def onModuleCompleteSet(self, module_set: object) -> None:
        """Keep the list of names, since no module is added from now on."""
        LoaderCodes._getLoaderModuleNames = functools.cache(LoaderCodes._getLoaderModuleNames)
